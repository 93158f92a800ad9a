package admin

import (
	"cmp"
	"context"
	"encoding/json"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/mon"
)

// singleNode reaches a store through the admin socket of its process.
type singleNode struct{ process adminapi.Target }

func openSingleNode(process adminapi.Target) *Store {
	return &Store{backend: singleNode{process}, process: process}
}

func (n singleNode) command(ctx context.Context, words []string, options map[string]string, answer any) error {
	r, err := adminapi.Command.Call(ctx, n.process, adminapi.CommandRequest{Words: words, Options: options})
	if err = cmp.Or(err, r.Err()); err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(r.Answer, answer)
}

// status asks the process, because its monitor receives no reports.
func (n singleNode) status(ctx context.Context) (*mon.Status, error) {
	return adminapi.Health.Call(ctx, n.process, adminapi.None{})
}

func (n singleNode) withTree(_ context.Context, fn func(mon.S3Client) error) error {
	return fn(n.command)
}

func (singleNode) close() error { return nil }
