package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore/quota"
)

func quotaCommand() *cli.Command {
	return &cli.Command{Name: "quota", Usage: "limit the bytes and files of accounts and domains", Subcommands: []*cli.Command{
		{
			Name: "set", Usage: "set the quota of an account or domain on a mount", ArgsUsage: "PATH [SIZE]",
			Description: "SIZE is a number of bytes or a size such as 5GiB. A limit of 0 or 'unlimited' means no limit. A limit that is not given stays as it is.",
			Flags:       []cli.Flag{&cli.Uint64Flag{Name: "files", Usage: "allow `N` files and directories, such as 5000 or 100k", DefaultText: "unchanged"}, &cli.BoolFlag{Name: "yes", Usage: "confirm a quota that is below the usage or has no unit"}, formatFlag()},
			Action:      runQuotaSet,
		},
		{Name: "get", Usage: "show the quota and usage of an account or domain on a mount", ArgsUsage: "PATH", Flags: []cli.Flag{formatFlag()}, Action: withRules(runQuotaGet, "PATH")},
		{Name: "ls", Usage: "list the quotas at or below a directory on a mount, or all quotas", ArgsUsage: "[PATH]", Flags: reportFlags(), Action: withRules(runQuotaList)},
		{Name: "rm", Usage: "remove the quota of an account or domain on a mount", ArgsUsage: "PATH", Flags: []cli.Flag{formatFlag()}, Action: withOperands(runQuotaRemove)},
		quotaWarnCommand(),
	}}
}

func usageCommand() *cli.Command {
	return &cli.Command{
		Name: "usage", Usage: "list accounts by size, at or below a directory on a mount or in the whole store", ArgsUsage: "[PATH]",
		Flags: append(reportFlags(), &cli.IntFlag{Name: "top", Usage: "list only the `N` largest accounts", DefaultText: "all"},
			&cli.BoolFlag{Name: "growth", Usage: "list the accounts by their growth in the last week"}),
		Action: runUsage,
	}
}

func runQuotaSet(c *cli.Context) error {
	var change adminapi.QuotaChange
	names := []string{"PATH"}
	if c.IsSet("files") {
		change.Files = new(c.Uint64("files"))
	}
	if c.NArg() > 1 || change.Files == nil {
		names = append(names, "SIZE")
	}
	args, err := operands(c, names...)
	if err != nil {
		return err
	}
	if len(args) > 1 {
		n, err := units.ParseLimit(args[1])
		if err != nil || n > math.MaxInt64 {
			return usageError("size %q: must be a number of bytes or a size such as 5GiB", args[1])
		}
		change.Bytes = &n
	}
	return changeQuota(c, change)
}

func runQuotaRemove(c *cli.Context, _ []string) error {
	return changeQuota(c, adminapi.QuotaChange{Bytes: new(uint64), Files: new(uint64)})
}

func changeQuota(c *cli.Context, change adminapi.QuotaChange) error {
	sel := selector(c)
	sel.Path = c.Args().First()
	e, err := query(c, sel, func(s *admin.Store, ctx context.Context) (quota.Entry, error) {
		if err := confirmQuota(c, s, change); err != nil {
			return quota.Entry{}, err
		}
		return s.SetQuota(ctx, change.Bytes, change.Files)
	})
	if err != nil {
		return err
	}
	return show(c, e, func(w io.Writer) error { return writeUsage(w, e) })
}

// confirmQuota questions a limit that would probably refuse new mail.
func confirmQuota(c *cli.Context, s *admin.Store, change adminapi.QuotaChange) error {
	bytes, files := *cmp.Or(change.Bytes, new(uint64)), *cmp.Or(change.Files, new(uint64))
	if bytes == 0 && files == 0 || c.Bool("yes") {
		return nil
	}
	doubts := missingUnit(c.Args().Get(1), bytes)
	// Unknown usage must not prevent the change. SetQuota reports a wrong path or an outage.
	if e, err := s.Quota(c.Context); err == nil {
		doubts = append(doubts, account.Limits{Bytes: change.Bytes, Files: change.Files}.Doubts(e.Used)...)
	}
	return confirmDoubts(c, doubts...)
}

// missingUnit returns a doubt if a quota is so small that its unit was probably forgotten.
func missingUnit(size string, bytes uint64) []string {
	if bytes == 0 || bytes >= humanize.MiByte || !units.LacksUnit(size) {
		return nil
	}
	return []string{fmt.Sprintf("%s has no unit, so it means %d bytes", size, bytes)}
}

func runQuotaGet(c *cli.Context, s *admin.Store) error {
	e, err := s.Quota(c.Context)
	if err != nil {
		return err
	}
	return show(c, e, func(w io.Writer) error { return writeUsage(w, e) })
}

func runQuotaList(c *cli.Context, s *admin.Store) error {
	list, err := s.Quotas(c.Context)
	if err != nil && len(list) == 0 {
		return err
	}
	return cmp.Or(show(c, list, func(w io.Writer) error { return writeUsage(w, list...) }), err)
}

func runUsage(c *cli.Context) error {
	top := c.Int("top")
	if c.IsSet("top") && top < 1 {
		return usageError("--top %d: must be 1 or more", top)
	}
	sel, err := atOptionalPath(c)
	if err != nil {
		return err
	}
	if c.Bool("growth") {
		return runGrowth(c, sel, top)
	}
	r, err := query(c, sel, func(s *admin.Store, ctx context.Context) (quota.Report, error) { return s.Usage(ctx, top) })
	if err != nil && r.Count == 0 {
		return err
	}
	total := quota.Entry{Dir: quota.Dir{Path: fmt.Sprintf("total (accounts: %d)", r.Count)}, Usage: quota.Usage{Used: r.Total, Uncounted: r.TotalUncounted}}
	return cmp.Or(show(c, r, func(w io.Writer) error {
		return cmp.Or(writeUsage(w, append(r.Accounts, total)...), writeMostTrash(w, r))
	}), err)
}

// writeMostTrash names the account with the largest trash, if the list leaves it out.
func writeMostTrash(w io.Writer, r quota.Report) error {
	most := r.MostTrash
	if most.TrashBytes == 0 || slices.ContainsFunc(r.Accounts, func(e quota.Entry) bool { return e.Ino == most.Ino }) {
		return nil
	}
	_, err := fmt.Fprintf(w, "largest trash: %s in %s\n", humanize.IBytes(most.TrashBytes), terminal.Quote(most.Path))
	return err
}

func sizeOrDash(bytes uint64) string {
	if bytes == 0 {
		return "-"
	}
	return humanize.IBytes(bytes)
}

func encryptionOf(e quota.Entry) string {
	switch {
	case e.Encrypted == nil:
		return "-"
	case e.Converting:
		return "converting"
	case *e.Encrypted:
		return "yes"
	}
	return "no"
}

func writeUsage(w io.Writer, list ...quota.Entry) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	header := "USED\tQUOTA\tUSE%\tFILES\tMAX FILES\tTRASH\tSEARCH INDEX"
	withEncryption := slices.ContainsFunc(list, func(e quota.Entry) bool { return e.Encrypted != nil })
	if withEncryption {
		header += "\tENCRYPTED"
	}
	_, _ = fmt.Fprintln(t, header+"\tPATH")
	for _, e := range list {
		bytes, percent, files := "-", "-", "-"
		if e.Limit.Bytes != 0 {
			bytes, percent = humanize.IBytes(e.Limit.Bytes), fmt.Sprintf("%d%%", account.Percent(quota.Usage{Used: e.Used, Limit: quota.Amount{Bytes: e.Limit.Bytes}}))
		}
		if e.Limit.Files != 0 {
			files = strconv.FormatUint(e.Limit.Files, 10)
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%s\t", humanize.IBytes(e.Used.Bytes), bytes, percent, e.Used.Files, files)
		_, _ = fmt.Fprintf(t, "%s\t%s\t", sizeOrDash(e.TrashBytes), sizeOrDash(e.SearchIndexBytes))
		if withEncryption {
			_, _ = fmt.Fprint(t, encryptionOf(e), "\t")
		}
		_, _ = fmt.Fprintln(t, terminal.Quote(e.Path))
	}
	return t.Flush() // reports a failed write
}
