package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"pillarbox/cachefs/stack"
	"pillarbox/cmd/internal/adminapi"
	"pillarbox/mon"
)

func scrubCommand() *cli.Command {
	return &cli.Command{
		Name:      "scrub",
		Usage:     "verify replicas and chunks on OSDs and repair damage",
		ArgsUsage: "[OSD...]",
		Description: "Scrubs the given OSDs, all OSDs that are up, or a running single-node store, and waits for the result. Exits with 9 if a damaged chunk " +
			"cannot be repaired or metadata replicas differ. OSDs also scrub automatically about once a week, and resume an interrupted scrub in the background.",
		Flags: append(reportFlags(),
			&cli.BoolFlag{Name: "resume", Usage: "continue an unfinished scrub at full speed instead of starting again"},
			&cli.BoolFlag{Name: "status", Usage: "show the progress of scrubs without starting one"},
		),
		Action: runScrub,
	}
}

func runScrub(c *cli.Context) error {
	if c.Bool("status") && c.Bool("resume") {
		return usageError("--status cannot be combined with --resume")
	}
	scrub := scrubCluster
	if c.String("data") != "" {
		scrub = scrubNode
	}
	answers, err := scrub(c)
	if err != nil || c.Bool("status") {
		return err
	}
	if err := show(c, answers, func(w io.Writer) error { return writeScrubs(w, answers) }); err != nil {
		return err
	}
	return scrubVerdict(answers)
}

func scrubNode(c *cli.Context) (answers []adminapi.ScrubResult, err error) {
	for _, arg := range c.Args().Slice() {
		if arg != "0" && arg != "osd.0" {
			return nil, usageError("no OSD %q: a single-node store has only osd.0", arg)
		}
	}
	status := nodeStatus(c.String("data"))
	if c.Bool("status") {
		return nil, showScrubStatus(c, status, nil)
	}
	defer followScrubs(c.Context, status, nil)()
	err = adminapi.Scrub.Follow(c.Context, adminapi.Store(c.String("data")), adminapi.ScrubRequest{Resume: c.Bool("resume")}, func(a *adminapi.ScrubResult) bool {
		if a != nil {
			answers = append(answers, *a)
		}
		return a != nil
	})
	return answers, err
}

func scrubCluster(c *cli.Context) ([]adminapi.ScrubResult, error) {
	cluster, err := stack.Dial(c.Context, c.String("conf"), errorLog(c))
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	m := cluster.Map
	var answers []adminapi.ScrubResult
	var named []int
	for _, arg := range c.Args().Slice() {
		id, err := strconv.Atoi(strings.TrimPrefix(arg, "osd."))
		if err != nil || m.OSD(id) == nil {
			return nil, usageError("no OSD %q", arg)
		}
		answers = append(answers, adminapi.ScrubResult{OSD: id})
		named = append(named, id)
	}
	status := func(ctx context.Context) (*mon.Status, error) {
		st := &mon.Status{}
		return st, cluster.Member.Mons.Command(ctx, []string{"status"}, nil, st)
	}
	if c.Bool("status") {
		return nil, showScrubStatus(c, status, named)
	}
	defer followScrubs(c.Context, status, named)()
	if len(answers) == 0 {
		for _, o := range m.OSDs {
			if o.Up {
				answers = append(answers, adminapi.ScrubResult{OSD: o.ID})
			}
		}
	}
	var g errgroup.Group
	for i := range answers {
		a := &answers[i]
		g.Go(func() error {
			conn, err := cluster.Conns.Conn(a.OSD)
			if err != nil {
				a.Error = err.Error()
			} else if c.Bool("resume") {
				a.Set(conn.ResumeScrub(c.Context))
			} else {
				a.Set(conn.Scrub(c.Context))
			}
			return nil
		})
	}
	return answers, g.Wait()
}

func writeScrubs(w io.Writer, answers []adminapi.ScrubResult) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "OSD\tCHUNKS\tHEALED\tDAMAGED\tGROUPS COMPARED\t")
	for _, a := range answers {
		fmt.Fprintf(t, "osd.%d\t%d\t%d\t%d\t%d\t%s\n", a.OSD, a.Chunks, a.Healed, a.Bad, a.Groups, a.Error)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, a := range answers {
		if len(a.Skipped) > 0 {
			if _, err := fmt.Fprintf(w, "INCOMPLETE osd.%d did not compare placement groups %v: a replica was unreachable or leadership moved\n", a.OSD, a.Skipped); err != nil {
				return err
			}
		}
		for _, d := range a.Replicas {
			how := "DIFFERENT"
			if d.Replaced {
				how = "replaced"
			}
			if _, err := fmt.Fprintln(w, how, d); err != nil {
				return err
			}
		}
	}
	return nil
}

func scrubVerdict(answers []adminapi.ScrubResult) error {
	bad, differ, failed := 0, 0, 0
	for _, a := range answers {
		if a.Damaged {
			return failure(exitDamaged, "the metadata of osd.%d is damaged; see 'pillarbox health detail'", a.OSD)
		}
		if a.MonitorDamage != "" {
			return failure(exitDamaged, "%s; run 'pillarbox backup' now, because the store may not start again", a.MonitorDamage)
		}
		bad += a.Bad
		for _, d := range a.Replicas {
			if !d.Replaced {
				differ++
			}
		}
		if a.Error != "" {
			failed++
		}
	}
	switch {
	case bad > 0:
		return failure(exitDamaged, "%d chunks are damaged and could not be repaired; 'pillarbox health detail' says whether any mail is lost", bad)
	case differ > 0:
		return failure(exitDamaged, "%d placement groups have replicas that differ", differ)
	case failed > 0:
		return fmt.Errorf("%d of %d OSDs could not be scrubbed; 'pillarbox scrub --resume OSD...' continues where they stopped", failed, len(answers))
	}
	return nil
}
