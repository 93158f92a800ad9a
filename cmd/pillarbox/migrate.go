package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/node"
	"pillarbox/internal/objstore/poolmove"
	"pillarbox/internal/plural"
	"pillarbox/internal/terminal"
	"pillarbox/objstore/fault"
)

func poolMigrateCommand() *cli.Command {
	return &cli.Command{
		Name: "migrate", Usage: "move a directory's bodies to another data pool and write new ones there", ArgsUsage: "/PATH POOL",
		Description: "Mail can be read and delivered during the migration. To resume after an interruption, run the same command " +
			"again. Encrypted accounts need --key-file and external pools need --pool. A running single-node store already " +
			"has both.",
		Flags: adminFlags(
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a single-node store (instead of --conf)"}, keyFileFlag(), poolFlag(),
			&cli.IntFlag{Name: "workers", Value: 4, Usage: "move `N` files in parallel"},
		),
		Action: func(c *cli.Context) error {
			args, err := operands(c, "PATH", "POOL")
			if err != nil {
				return err
			}
			req := adminapi.MigrateRequest{Path: args[0], Pool: args[1], Workers: c.Int("workers")}
			if err := node.CheckMigration(req); err != nil {
				return err
			}
			rep, err := migrate(c, req)
			if rep != nil {
				err = errors.Join(err, show(c, rep, func(w io.Writer) error { return writeMigrated(w, rep) }))
			}
			if err == nil && rep.Errors > 0 {
				err = failure(exitFailure, "%s not moved", plural.Count(rep.Errors, "body could not be read and was", "bodies could not be read and were"))
			}
			return err
		},
	}
}

func migrate(c *cli.Context, req adminapi.MigrateRequest) (*poolmove.Report, error) {
	bar := newBar("moving")
	defer bar.close()
	progress := func(done, total int64) { bar.show("moving", done, total) }
	if data := c.String("data"); data != "" {
		var last adminapi.MigrateLine
		err := adminapi.Migrate.Follow(c.Context, adminapi.Store(data), req, func(l adminapi.MigrateLine) bool {
			last = l
			progress(l.Moved, l.Total)
			return l.Done
		})
		if !errors.Is(err, fault.NotRunning) {
			return last.Report, cmp.Or(err, last.Err())
		}
	}
	return withStore(c, func(s *node.Store) (*poolmove.Report, error) { return s.Migrate(c.Context, req, progress) })
}

func writeMigrated(w io.Writer, rep *poolmove.Report) error {
	for _, k := range rep.Kept {
		fmt.Fprintf(w, "skipped %s: it has its own pool assignment\n", terminal.Quote(k))
	}
	for _, f := range rep.Failed {
		fmt.Fprintf(w, "%s: %s\n", terminal.Quote(f.Path), terminal.Escape(f.Error))
	}
	_, err := fmt.Fprintf(w, "%s: %s, %s moved to pool %s\n", terminal.Quote(rep.Path), plural.Count(rep.Chunks, "chunk", "chunks"), humanize.IBytes(uint64(rep.Bytes)), rep.Pool)
	return err
}
