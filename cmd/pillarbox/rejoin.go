package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/offsite/rescue"
	"pillarbox/internal/offsite/site"
	"pillarbox/internal/plural"
	"pillarbox/internal/terminal"
)

func rejoinCommand() *cli.Command {
	return &cli.Command{
		Name: "rejoin", Usage: "deliver the mail that only a former primary site has, and make that site the standby", ArgsUsage: " ",
		Description: "--conf names the former primary, or a standby that is ahead of its primary. --peer names the primary. Maildir messages go into their folders. " +
			"Other changed files are saved in a directory rescued-N of their account. Deleted mail under a hold goes into the trash.",
		Flags: append(pairFlags(),
			&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only list the files"},
			&cli.BoolFlag{Name: "force", Usage: "give up the files and holds that cannot be copied, unless a hold is locked"},
			formatFlag()),
		Before: needs("peer"),
		Action: func(c *cli.Context) error {
			old, current, err := parsePair(c)
			if err := cmp.Or(errorOf(operands(c)), err); err != nil {
				return err
			}
			return showRescue(c, "This cluster is now the standby.\n", func(progress func(int64)) (*rescue.Report, error) {
				return site.Rejoin(c.Context, site.RejoinOptions{
					Old: old, New: current, KeyFile: c.String("key-file"), DryRun: c.Bool("dry-run"), Force: c.Bool("force"), Log: errorLog(c), Progress: progress,
				})
			})
		},
	}
}

func rescueCommand() *cli.Command {
	return &cli.Command{
		Name: "rescue", Usage: "deliver the mail that only stopped OSDs, or another copy of the store, still have", ArgsUsage: "SOURCE...",
		Description: "SOURCE is the directory of each stopped OSD, or that of a stopped single-node store, such as a restored backup. It is not changed. " +
			"The mail goes into the cluster of --conf, or the stopped store of --data.",
		Flags: append(reportFlags(),
			&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys"},
			&cli.StringSliceFlag{Name: "pool", Usage: "external pool and its credentials file, as `NAME=FILE`"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only list the files"}),
		Action: func(c *cli.Context) error {
			store, err := storeOptions(c)
			if err := cmp.Or(errorOf(operands(c, "SOURCE...")), err); err != nil {
				return err
			}
			sel := selector(c)
			sel.Host = nil // the settings may still name the store that is being rescued
			return showRescue(c, "", func(progress func(int64)) (*rescue.Report, error) {
				return query(c, sel, func(s *admin.Store, ctx context.Context) (*rescue.Report, error) {
					return s.Rescue(ctx, c.Args().Slice(), store.Stack, rescue.Options{DryRun: c.Bool("dry-run"), Progress: progress})
				})
			})
		},
	}
}

// showRescue prints the progress and the result of run, and then a text if it has succeeded.
func showRescue(c *cli.Context, success string, run func(progress func(files int64)) (*rescue.Report, error)) error {
	defer interruptible(c)()
	const step = "comparing files"
	progress := startProgress(c.App.ErrWriter, step)
	r, err := run(func(files int64) { progress.show(step, files, 0) })
	if progress.close(); r == nil {
		return err
	}
	text := rescuedText(r)
	if c.Bool("dry-run") {
		text = "This is a dry run. Unless a quota or an error prevents it, the result will be:\n" + text
	} else if err == nil {
		text += success
	}
	if err == nil && len(r.Failed) > 0 {
		if err = fmt.Errorf("%s cannot be copied", plural.Count(len(r.Failed), "file or hold", "files or holds")); !c.Bool("dry-run") {
			err = failure(exitDamaged, "%v", err)
		}
	}
	return errors.Join(err, showText(c, r, text))
}

func rescuedText(r *rescue.Report) string {
	var text strings.Builder
	list := func(label string, entries []string) {
		for _, entry := range entries {
			fmt.Fprintf(&text, "%s: %s\n", label, terminal.Escape(entry))
		}
	}
	list("delivered", r.Delivered)
	list("saved", r.Saved)
	list("held in the trash", r.Held)
	list("failed", r.Failed)
	fmt.Fprintf(&text, "%s delivered, %s saved, %d failed\n", plural.Count(len(r.Delivered), "message", "messages"), plural.Count(len(r.Saved), "other file", "other files"), len(r.Failed))
	return text.String()
}
