package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/node"
	"pillarbox/cmd/internal/verify"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
)

func verifyCommand() *cli.Command {
	return onStore(&cli.Command{
		Name: "verify", Usage: "check that the data in an external pool is complete and can be decrypted, or find overwritten files", ArgsUsage: "[POOL]",
		Description: "Reads every body in the pool and requires the key file. With --data, the store must be stopped. If that store " +
			"ships its log to the pool, verify also compares the shipped data with the store.\n\n" +
			"With --overwritten and no POOL, lists encrypted files in which an older mount overwrote data after a reload. This needs no " +
			"key file. It cannot find damage in data that has since been merged, packed or copied.\n\n" +
			"Exit codes: 0 no problems, 1 data is missing or damaged.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a stopped single-node store"}, confFlag(), keyFileFlag(), poolFlag(),
			&cli.BoolFlag{Name: "remove", Usage: "with --data: remove orphaned objects that are at least a week old"},
			&cli.BoolFlag{Name: "overwritten", Usage: "list encrypted files that were damaged by a reload of an older mount"},
			formatFlagFor("with --overwritten: output `FORMAT`, text or json"),
		},
		Action: func(c *cli.Context) error {
			if c.Bool("overwritten") {
				return runVerifyOverwritten(c)
			}
			if c.String("format") == "json" {
				return usageError("--format json needs --overwritten")
			}
			args, err := operands(c, "POOL")
			if err != nil {
				return err
			}
			return runVerify(c, args[0])
		},
	})
}

func openData(c *cli.Context, opt node.StoreOptions) (*node.Store, error) {
	return query(c, selector(c), func(s *admin.Store, ctx context.Context) (*node.Store, error) { return s.OpenData(ctx, opt.Stack) })
}

func runVerify(c *cli.Context, name string) (err error) {
	opt, err := storeOptions(c)
	if err != nil {
		return err
	}
	if c.Bool("remove") && opt.Data == "" {
		return usageError("--remove needs a stopped store (--data): in a running store it could delete the body of a file that moves during the scan")
	}
	s, err := openData(c, opt)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, s.Close()) }()
	w := c.App.Writer
	r, err := verify.Run(c.Context, s, verify.Options{Pool: name, KeyFile: opt.Stack.KeyFile, Remove: c.Bool("remove"), Damaged: func(path string, offset uint64, err error) {
		fmt.Fprintf(w, "%s: at %d: %s\n", terminal.Quote(path), offset, terminal.Escape(err.Error()))
	}})
	switch {
	case err != nil:
		return err
	case r.ShippedErr != nil:
		fmt.Fprintln(w, terminal.Escape(r.ShippedErr.Error()))
	case r.Compared:
		fmt.Fprintf(w, "shipped: %s the store\n", plural.Count(r.ShippedKeys, "key, which matches", "keys, all match"))
	}
	fmt.Fprintf(w, "%s, %s: %d missing or damaged; %s\n", plural.Count(r.Chunks, "chunk", "chunks"), plural.Count(r.Bytes, "byte", "bytes"), r.Bad, plural.Count(r.Orphans, "orphaned object", "orphaned objects"))
	if r.Bad > 0 {
		return failure(exitFailure, "%s missing or damaged in pool %s", plural.Count(r.Bad, "chunk is", "chunks are"), name)
	}
	return r.ShippedErr
}
