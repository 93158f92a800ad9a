package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/summary"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/wait"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// watchEvery is how often a status that is watched is looked at.
const watchEvery = time.Second

func writeCluster(w io.Writer, st *monapi.Status) error {
	up, in, leads, degraded, groups := 0, 0, 0, 0, 0
	versions := map[string]int{}
	for _, o := range st.OSDs {
		if o.Up {
			up++
		}
		if o.In {
			in++
		}
		if o.Report != nil {
			versions[cmp.Or(terminal.Escape(o.Report.Version), "0.3 or older")]++
			leads += o.Report.Leads
			degraded += o.Report.Degraded - o.Report.Misplaced
		}
	}
	for _, p := range st.Pools {
		groups += p.PGs
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "id\t%s\n", st.FSID)
	fmt.Fprintf(tw, "health\t%s\n", st.Health)
	for _, ch := range st.Checks {
		fmt.Fprintf(tw, "\t%s: %s\n", ch.Code, summaryOf(ch))
	}
	fmt.Fprintf(tw, "mon\t%d: %d in the quorum, epoch %d\n", len(st.Mons), len(st.Mons)-len(st.Away), st.Epoch)
	fmt.Fprintf(tw, "osd\t%d: %d up, %d in\n", len(st.OSDs), up, in)
	for _, v := range slices.Sorted(maps.Keys(versions)) {
		fmt.Fprintf(tw, "\t%d with version %s\n", versions[v], v)
	}
	if down := downDaemons(st); len(down) > 0 {
		fmt.Fprintf(tw, "down\t%s\n", terminal.Escape(strings.Join(down, ", ")))
	}
	if st.Stop != nil {
		fmt.Fprintf(tw, "stop\t%s\n", terminal.Escape(st.Stop.String()))
	}
	fmt.Fprintf(tw, "pools\t%d, %s\n", len(st.Pools), plural.Count(groups, "placement group", "placement groups"))
	for _, line := range growthProgress(st.Pools) {
		fmt.Fprintf(tw, "\t%s\n", line)
	}
	fmt.Fprintf(tw, "volumes\t%s with a leader, %d degraded\n", plural.Count(leads, "group", "groups"), degraded)
	p := summary.RecoveryOf(st)
	if p.Replicas > 0 {
		fmt.Fprintf(tw, "catch-up\t%s\n", p.CatchUp())
	}
	if p.Chunks > 0 || p.Scanning {
		fmt.Fprintf(tw, "recovery\t%v\n", p)
	}
	fmt.Fprintf(tw, "space\t%s, %s used, %s free (raw)\n", humanize.IBytes(st.Total), humanize.IBytes(st.Total-st.Free), humanize.IBytes(st.Free))
	fmt.Fprint(tw, upkeepRows(st), protectionRows(st), pendingRows(st.Pending), siteRow(st.Site))
	return tw.Flush()
}

// watchStatus shows the status, then a line for whatever changes, until Ctrl-C.
func watchStatus(c *cli.Context) error {
	sel, _, err := atMountPoint(c)
	if err != nil {
		return err
	}
	return admin.With(c.Context, sel, func(s *admin.Store) error { return watchStore(c, s) })
}

func watchStore(c *cli.Context, s *admin.Store) error {
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, unix.SIGTERM, unix.SIGHUP)
	defer stop()
	var last *monapi.Status
	at := time.Now()
	for {
		st, err := s.Overview(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		now := time.Now()
		switch {
		case c.String("format") == "json":
			err = json.NewEncoder(c.App.Writer).Encode(st)
		case last == nil:
			err = writeCluster(c.App.Writer, st)
		default:
			err = writeChanges(c.App.Writer, last, st, now, now.Sub(at))
		}
		if err != nil {
			return err
		}
		last, at = st, now
		if wait.Sleep(ctx, watchEvery) != nil {
			return nil
		}
	}
}

// writeChanges tells what is other than it was.
func writeChanges(w io.Writer, was, is *monapi.Status, at time.Time, passed time.Duration) error {
	var errs []error
	line := func(format string, args ...any) {
		_, err := fmt.Fprintf(w, at.Format(time.TimeOnly)+" "+format+"\n", args...)
		errs = append(errs, err)
	}
	checks := func(st *monapi.Status) map[string]string {
		m := map[string]string{}
		for _, ch := range st.Checks {
			m[ch.Code] = summaryOf(ch)
		}
		return m
	}
	before, after := checks(was), checks(is)
	for _, ch := range is.Checks {
		if before[ch.Code] != summaryOf(ch) {
			line("%s: %s", ch.Code, summaryOf(ch))
		}
	}
	for _, ch := range was.Checks {
		if _, still := after[ch.Code]; !still {
			line("%s cleared", ch.Code)
		}
	}
	if was.Health != is.Health {
		line("health %s, was %s", is.Health, was.Health)
	}
	if was.Epoch != is.Epoch {
		line("epoch %d", is.Epoch)
	}
	then, now := summary.RecoveryOf(was), summary.RecoveryOf(is)
	if now.CatchUp() != then.CatchUp() {
		line("catch-up: %s", now.CatchUp())
	}
	moved := now.Moved - min(now.Moved, then.Moved) // less: an OSD started anew
	if moved > 0 || now.Chunks != then.Chunks {
		line("recovery: %v, %s/s", now, humanize.IBytes(uint64(float64(moved)/passed.Seconds())))
	}
	return errors.Join(errs...)
}

// clusterDF shows the space of a cluster.
func clusterDF(c *cli.Context) error {
	st, err := query(c, selector(c), (*admin.Store).Status)
	if err != nil {
		return err
	}
	df := struct {
		summary.Space
		Forecast summary.Forecast `json:"forecast"`
	}{summary.SpaceOf(st), forecastOf(c, selector(c))}
	return show(c, &df, func(w io.Writer) error {
		tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		percent := 0.0
		if df.Total > 0 {
			percent = 100 * float64(df.Used) / float64(df.Total)
		}
		fmt.Fprintln(tw, "RAW SIZE\tUSED\tFREE\tUSE%\tTRASH (ONE COPY)")
		fmt.Fprintf(tw, "%s\t%s\t%s\t%.0f%%\t%s\n\n", humanize.IBytes(df.Total), humanize.IBytes(df.Used), humanize.IBytes(df.Free), percent, sizeIfKnown(df.Trash))
		fmt.Fprintln(tw, "POOL\tKIND\tSIZE\tUSED (RAW)\tCAPACITY\tMAX AVAIL\t"+usageHeader)
		for i, p := range df.Pools {
			used := sizeIfKnown(p.Stored)
			if p.Kind == string(objstore.DataPool) {
				used = humanize.IBytes(p.Used)
			}
			fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Name, p.Kind, redundancy(summary.MapOf(st), &st.Pools[i]), used, humanize.IBytes(p.Total), humanize.IBytes(p.Avail),
				usageColumns(p.PoolUsage))
		}
		if err := tw.Flush(); err != nil {
			return err
		}
		return writeForecast(w, df.Forecast)
	})
}

func downDaemons(st *monapi.Status) []string {
	names := slices.Clone(st.Away)
	for _, o := range st.OSDs {
		if !o.Up {
			names = append(names, fmt.Sprintf("osd.%d on %s", o.ID, o.Host))
		}
	}
	return names
}
