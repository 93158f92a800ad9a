package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func compressionCommand() *cli.Command {
	set := func(mode objstore.CompressionMode, usage string) *cli.Command {
		force := &cli.BoolFlag{Name: "force", Usage: "raise the cluster map format although older clients are connected"}
		return &cli.Command{
			Name: string(mode), Usage: usage, Flags: append(reportFlags(), force),
			Description: "This raises the cluster map to format 9, which older releases cannot read.",
			Action:      func(c *cli.Context) error { return setCompression(c, mode) },
		}
	}
	return &cli.Command{Name: "compression", Usage: "turn compression on or off, and compress existing mail", Subcommands: []*cli.Command{
		{Name: "status", Usage: "show the compression mode", Flags: reportFlags(), Action: showCompression},
		set(objstore.CompressionOn, "compress the mail of all accounts (the default of a new store)"),
		set(objstore.CompressionOff, "store new mail uncompressed; compressed mail stays readable"),
		convertCommand(),
	}}
}

// askStore sends a command to the running single-node store of --data, or else to the monitors.
func askStore[T mon.Changed | mon.BackupPolicy | objstore.Map](c *cli.Context, words []string, options map[string]string, answer *T) error {
	if c.String("data") == "" {
		return askMons(c, words, options, answer)
	}
	r, err := adminapi.Command.Call(c.Context, adminapi.Store(c.String("data")), adminapi.CommandRequest{Words: words, Options: options})
	if err = cmp.Or(err, r.Err()); err != nil {
		return err
	}
	return json.Unmarshal(r.Answer, answer)
}

func setCompression(c *cli.Context, mode objstore.CompressionMode) error {
	if _, err := operands(c); err != nil {
		return err
	}
	options := map[string]string{"force": fmt.Sprint(c.Bool("force"))}
	if err := askStore(c, []string{"compression", string(mode)}, options, &mon.Changed{}); err != nil {
		return err
	}
	return showCompression(c)
}

// compressionStatus is the output of "compression status".
type compressionStatus struct {
	Mode string `json:"mode"` // on, off or unset
}

func showCompression(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	var cm objstore.Map
	if err := askStore(c, []string{"map"}, nil, &cm); err != nil {
		return err
	}
	st := compressionStatus{Mode: cmp.Or(string(cm.Compression.Mode), "unset")}
	return show(c, st, func(w io.Writer) error {
		note := ""
		if cm.Compression.Mode == objstore.CompressionUnset {
			note = " (only encrypted accounts are compressed)"
		}
		_, err := fmt.Fprintf(w, "compression  %s%s\n", st.Mode, note)
		return err
	})
}
