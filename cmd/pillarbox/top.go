package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/monitoring/top"
	"pillarbox/objstore"
)

func topCommand() *cli.Command {
	return onStore(&cli.Command{
		Name:  "top",
		Usage: "show the busiest accounts, clients and OSDs of the whole store",
		Description: "Shows the operations that the OSDs completed for all hosts in the last 5 seconds. " +
			"On a terminal, the text refreshes until Ctrl-C. Otherwise, the command prints one report.\n\n" +
			"    OPS/S            reads, changes, syncs and lock requests\n" +
			"    READ/S, WRITE/S  file data; large files count per replica or shard\n" +
			"    MEAN, P99        latency in the OSD, with replication, without lock waits\n" +
			"    WAITS            lock requests that another process has blocked\n\n" +
			"A further table names each file for whose lock a process is waiting, with the holder's client and process. " +
			"Write-behind changes count when they reach an OSD. Cache hits, delegated locks, recovery and " +
			"transfers to external pools do not count. A restricted client sees only itself and its accounts.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sort", Value: string(top.ByOps), Usage: "sort by `KEY`: ops, read, write or latency"},
			accountFlag(),
			&cli.IntFlag{Name: "rows", Value: 10, Usage: "show `N` rows in each table"},
			&cli.DurationFlag{Name: "interval", Value: 2 * time.Second, Usage: "`TIME` between reports"},
			&cli.IntFlag{Name: "count", Usage: "print `N` reports; 0 continues until Ctrl-C"},
			formatFlagFor("output `FORMAT`: text, or json (one object per line)"),
		},
		Action: runTop,
	})
}

func runTop(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	q := top.Query{Order: top.Order(c.String("sort")), Rows: c.Int("rows")}
	switch err := q.Check(); {
	case q.Rows < 1 || q.Rows > top.MaxRows:
		return usageError("--rows must be between 1 and %d", top.MaxRows)
	case err != nil:
		return usageError("%v", err)
	case c.Duration("interval") < 100*time.Millisecond:
		return usageError("--interval must be 100ms or more")
	case c.Int("count") < 0:
		return usageError("--count must not be negative")
	}
	return withTop(c, selector(c), func(source admin.Top, account objstore.VolumeID) error {
		q.Account = account
		return followTop(c, source, q)
	})
}

func accountFlag() cli.Flag {
	return &cli.StringFlag{Name: "account", Usage: "show only the account at `PATH`, on a mount or from the root of the store"}
}

// withTop calls fn with the store's activity, and with the volume of --account or 0.
func withTop(c *cli.Context, sel admin.Selector, fn func(admin.Top, objstore.VolumeID) error) error {
	sel.Dir = c.String("account")
	return admin.With(c.Context, sel, func(s *admin.Store) (err error) {
		var account objstore.VolumeID
		if sel.Dir != "" {
			if account, err = s.Account(c.Context); err != nil {
				return err
			}
		}
		source, err := s.OpenTop()
		if err != nil {
			return err
		}
		return errors.Join(fn(source, account), source.Close())
	})
}

func followTop(c *cli.Context, source admin.Top, q top.Query) error {
	ctx, stop := signal.NotifyContext(c.Context, unix.SIGINT, unix.SIGTERM)
	defer stop()
	w, count, asJSON := c.App.Writer, c.Int("count"), c.String("format") == "json"
	live := !asJSON && count == 0 && isTerminal(w)
	if !live && !c.IsSet("count") {
		count = 1
	}
	tick := time.NewTicker(c.Duration("interval"))
	defer tick.Stop()
	for n := 1; ; n++ {
		r, err := source.Read(ctx, q)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case asJSON:
			err = json.NewEncoder(w).Encode(r)
		case live:
			_, err = fmt.Fprint(w, "\x1b[H\x1b[2J", topScreen(r, q.Rows))
		default:
			_, err = fmt.Fprintln(w, topText(r, q.Rows))
		}
		if err == nil && n == count && r.Total == nil {
			return errors.New("no OSD has reported its activity; check 'pillarbox health detail'")
		}
		if err != nil || n == count || wait.For(ctx, tick.C) != nil {
			return err
		}
	}
}

// topScreen shortens the tables until they fit the terminal.
func topScreen(r *top.Report, rows int) string {
	_, height, err := term.GetSize(int(os.Stdout.Fd()))
	for err == nil && height > 0 && rows > 1 && strings.Count(topText(r, rows), "\n") >= height {
		rows--
	}
	return topText(r, rows)
}

// topText puts names last, so that a long one cannot shift the numbers.
func topText(r *top.Report, rows int) string {
	const format = "%9s %9s %9s %8s %8s %6s  %s\n"
	var b strings.Builder
	fmt.Fprintf(&b, "%s, last %d seconds\n", r.Time.Local().Format(time.TimeOnly), r.Seconds)
	for _, note := range r.Notes() {
		fmt.Fprintln(&b, note)
	}
	if r.Total == nil {
		return b.String()
	}
	head := func(name string) {
		fmt.Fprintf(&b, "\n"+format, "OPS/S", "READ/S", "WRITE/S", "MEAN", "P99", "WAITS", name)
	}
	row := func(l top.Load, name string) {
		mean, p99 := "-", "-"
		if l.P99 > 0 {
			mean, p99 = units.ShortTime(l.Mean), units.ShortTime(l.P99)
		}
		fmt.Fprintf(&b, format, fmt.Sprintf("%.1f", l.Ops), shortBytes(float64(l.Read)), shortBytes(float64(l.Written)), mean, p99, fmt.Sprint(l.LockWaits), name)
	}
	head("ACCOUNT")
	row(*r.Total, "(total)")
	for _, a := range r.Accounts[:min(rows, len(r.Accounts))] {
		row(a.Load, a.Label())
	}
	if r.Account == 0 {
		head("CLIENT")
	}
	for _, client := range r.Clients[:min(rows, len(r.Clients))] {
		row(client.Load, terminal.Quote(client.Name))
	}
	head("OSD")
	for _, o := range r.OSDs[:min(rows, len(r.OSDs))] {
		row(o.Load, fmt.Sprintf("osd.%d on %s", o.ID, terminal.Quote(o.Host)))
	}
	return b.String() + lockWaitsText(r.Waits[:min(rows, len(r.Waits))])
}

func lockWaitsText(waits []top.LockWait) string {
	var b strings.Builder
	for i, w := range waits {
		if i == 0 {
			fmt.Fprintf(&b, "\n%9s  LOCK\n", "WAITED")
		}
		waited := "-"
		if w.Waited >= time.Second {
			waited = w.Waited.Truncate(time.Second).String()
		}
		fmt.Fprintf(&b, "%9s  %s: %s waits for %s\n", waited, w.Label(), w.WaiterLabel(), w.HolderLabel())
	}
	return b.String()
}
