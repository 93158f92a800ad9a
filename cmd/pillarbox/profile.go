package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os/signal"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/fusefs"
	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/monitoring/top"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
)

func profileCommand() *cli.Command {
	return &cli.Command{
		Name:      "profile",
		Usage:     "show which requests a mount spends its time on",
		ArgsUsage: "[MOUNTPOINT]",
		Description: "Records FUSE requests until Ctrl-C and reports their count, total time, mean latency and 99th percentile. " +
			"Requests served from the kernel's caches are not counted. The row setlkw has the lock requests of a cluster's mount. " +
			"At the end, the command counts and lists the store's lock waits, as 'pillarbox top' does.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a single-node store (instead of MOUNTPOINT)"},
			confFlag(),
			&cli.IntFlag{Name: "seconds", Usage: "stop after `N` seconds"},
			&cli.StringFlag{Name: "by", Usage: "also group requests by `KEY`: account, uid or pid"},
			accountFlag(),
			&cli.IntFlag{Name: "rows", Value: 20, Usage: "show the `N` rows with the highest total time"},
			formatFlagFor("output `FORMAT`: text, or json (one object at the end)"),
		},
		Action: runProfile,
	}
}

func runProfile(c *cli.Context) error {
	by, seconds := fusefs.By(c.String("by")), c.Int("seconds")
	if err := adminapi.CheckBy(by); err != nil {
		return err
	}
	if seconds < 0 || c.Int("rows") < 1 {
		return usageError("--seconds and --rows must be positive")
	}
	mount, err := mountProcess(c)
	if err != nil {
		return err
	}
	sel, _, err := atMountPoint(c)
	if err != nil {
		return err
	}
	return withTop(c, sel, func(source admin.Top, account objstore.VolumeID) error {
		return followProfile(c, mount, source, account)
	})
}

// profileReport is a profile with the lock waits at its end.
type profileReport struct {
	adminapi.Profile
	LockWaits *uint64        `json:"lock_wait_count"` // see top.Load; nil if it is unknown
	Waits     []top.LockWait `json:"lock_waits"`
}

// lockWaitsTimeout keeps unreachable monitors from delaying a profile.
const lockWaitsTimeout = 5 * time.Second

func (p *profileReport) readWaits(ctx context.Context, source admin.Top, rows int) {
	ctx, cancel := context.WithTimeout(ctx, lockWaitsTimeout)
	defer cancel()
	r, err := source.Read(ctx, top.Query{Order: top.ByOps, Rows: min(rows, top.MaxRows), Account: p.Account})
	if err != nil {
		return
	}
	if p.Waits = r.Waits; r.Complete() {
		p.LockWaits = &r.Total.LockWaits
	}
}

func (p *profileReport) waitsText() string {
	count := "unknown"
	if p.LockWaits != nil {
		count = fmt.Sprint(*p.LockWaits)
	}
	return fmt.Sprintf("\nlock waits in the last %d seconds: %s\n%s", activity.WindowSeconds, count, lockWaitsText(p.Waits))
}

func followProfile(c *cli.Context, mount adminapi.Target, source admin.Top, account objstore.VolumeID) error {
	ctx, stop := signal.NotifyContext(c.Context, unix.SIGINT, unix.SIGTERM)
	defer stop()
	var last profileReport
	w, rows := c.App.Writer, c.Int("rows")
	live := c.String("format") == "text" && c.Int("seconds") == 0 && isTerminal(w)
	err := adminapi.WatchProfile(ctx, mount, fusefs.By(c.String("by")), account, c.Int("seconds"), func(p adminapi.Profile) error {
		last.Profile = p
		if !live {
			return nil
		}
		fmt.Fprint(w, "\x1b[H\x1b[2J")
		return writeProfile(w, &p, rows)
	})
	if err != nil {
		return err
	}
	last.Account = account
	last.readWaits(context.WithoutCancel(ctx), source, rows)
	return show(c, last, func(w io.Writer) (err error) {
		if !live {
			err = writeProfile(w, &last.Profile, rows)
		}
		_, failed := io.WriteString(w, last.waitsText())
		return cmp.Or(err, failed)
	})
}

func writeProfile(w io.Writer, p *adminapi.Profile, rows int) error {
	all, count := time.Duration(0), uint64(0)
	for _, r := range p.Rows {
		all += r.Total
		count += r.Count
	}
	fmt.Fprintf(w, "%s in %.1f s, total request time %v\n\n", plural.Count(count, "request", "requests"), p.Seconds, all.Round(time.Microsecond))
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "TIME\tSHARE\tREQUESTS\tMEAN\tP99\tFAILED\t OP")
	if p.By != fusefs.ByNothing {
		fmt.Fprintf(t, "\t  OF %s", p.By)
	}
	fmt.Fprintln(t)
	for _, r := range p.Rows[:min(rows, len(p.Rows))] {
		fmt.Fprintf(t, "%s\t%.1f%%\t%d\t%s\t%s\t%d\t %s", units.ShortTime(r.Total), 100*float64(r.Total)/float64(max(all, 1)), r.Count, units.ShortTime(r.Mean), units.ShortTime(r.P99), r.Failed, r.Op)
		if r.Of != "" {
			fmt.Fprintf(t, "\t  %s", terminal.Quote(r.Of))
		}
		fmt.Fprintln(t)
	}
	return t.Flush()
}
