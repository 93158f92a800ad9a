package main

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/s3"
)

const (
	s3BindWait  = 5 * time.Second // how long binding old grants may delay a start
	s3BindRetry = 30 * time.Second
)

// gatewayUser converts a monitor's user record to the gateway's.
func gatewayUser(m mon.S3User) *s3.User {
	return &s3.User{
		ID: m.ID, Name: m.Name, Email: m.Email, Uid: m.Uid, Gid: m.Gid, Suspended: m.Suspended, Quota: m.Quota,
		Grants: m.Grants, GrantDirs: m.GrantDirs, Created: m.Created,
	}
}

func gatewayUsers(list []mon.S3User) []*s3.User {
	users := make([]*s3.User, len(list))
	for i, m := range list {
		users[i] = gatewayUser(m)
	}
	return users
}

func s3Grant(c *cli.Context) error {
	args, err := operands(c, "DIRECTORY", "USER", "RIGHT")
	if err != nil {
		return err
	}
	words := append([]string{"s3", "grant"}, args...)
	var options map[string]string
	if c.String("data") == "" { // otherwise storeCommand looks up the directory
		s, err := openStore(c)
		if err != nil {
			return err
		}
		defer s.close()
		if options, err = grantOptions(c.Context, s.store, args[0], args[2]); err != nil {
			return err
		}
	}
	return s3ChangeWith(c, words, options)
}

// grantOptions returns the options that bind a grant to its directory. Revoking
// a grant needs no directory.
func grantOptions(ctx context.Context, store objstore.Store, name, right string) (map[string]string, error) {
	if right == "none" {
		return nil, nil
	}
	a, err := store.Lookup(ctx, objstore.VolumeRoot(objstore.RootVolume), name)
	if err == nil && !a.IsDir() {
		err = objstore.NotDir
	}
	if err != nil {
		return nil, fmt.Errorf("/%s: %w", name, err)
	}
	return map[string]string{mon.S3GrantDirOption: strconv.FormatUint(uint64(a.Ino), 10)}, nil
}

// storeCommand executes an admin command in a single-node store. It handles the
// S3 commands that read the file tree, and passes the rest to the monitor.
func storeCommand(ctx context.Context, s *stack, c adminCommand) (answer any, err error) {
	switch w := c.Words; {
	case len(w) == 5 && slices.Equal(w[:2], []string{"s3", "grant"}):
		if c.Options, err = grantOptions(ctx, s.client, w[2], w[4]); err != nil {
			return nil, err
		}
	case len(w) == 3 && slices.Equal(w[:2], []string{"s3", "survey"}):
		after, err := strconv.ParseUint(w[2], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("survey position %q: %w", w[2], objstore.Invalid)
		}
		return s3.Survey(ctx, s.client, after)
	}
	return s.mon.Command(ctx, c.Words, c.Options)
}

// bindGrant stores the directory of a grant at the monitors.
func (s *stack) bindGrant(ctx context.Context, user, name string, dir objstore.Ino) error {
	words := mon.S3BindCommand(user, name, dir)
	if s.mon != nil {
		_, err := s.mon.Command(ctx, words, nil)
		return err
	}
	return s.mons.Command(ctx, words, nil, &mon.Changed{})
}

// s3Binder binds the grants and bucket records that an older release stored.
type s3Binder struct {
	gateway *s3.Gateway
	fetch   func(context.Context) ([]mon.S3User, error)
	log     *slog.Logger
}

// bind makes one attempt and reports whether it succeeded.
func (b s3Binder) bind(ctx context.Context, limit time.Duration) bool {
	attempt, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	list, err := b.fetch(attempt)
	if err == nil {
		err = b.gateway.Bind(attempt, gatewayUsers(list))
	}
	if err != nil && ctx.Err() == nil {
		b.log.Warn("not all S3 grants and buckets are bound to their directories yet; do not reuse their names", "err", err)
	}
	return err == nil
}

// retry binds until it succeeds or ctx ends.
func (b s3Binder) retry(ctx context.Context) {
	for !b.bind(ctx, time.Hour) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(s3BindRetry):
		}
	}
}

// bindWithoutGateway binds in a single-node store that does not serve S3.
func bindWithoutGateway(ctx context.Context, s *stack, log *slog.Logger) {
	gateway := s3.New(s3Namespace{s.fs, s.mount}, s3.Options{Users: newS3Users(s.mon.S3Client()), Log: log, BindGrant: s.bindGrant})
	s3Binder{gateway, s.mon.S3Client().Unbound, log}.bind(ctx, s3BindWait)
}
