package main

import (
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

func scrubCommand() *cli.Command {
	return &cli.Command{
		Name:      "scrub",
		Usage:     "verify replicas and chunks on OSDs and repair damage",
		ArgsUsage: "[OSD...]",
		Description: "Scrubs the given OSDs, all OSDs that are up, or a running single-node store, and waits for the result. Exits with 9 if a damaged chunk has " +
			"no good copy or metadata replicas differ. OSDs also scrub automatically about once a week.",
		Flags:  reportFlags(),
		Action: runScrub,
	}
}

// scrubAnswer is what one OSD's scrub came to.
type scrubAnswer struct {
	OSD    int       `json:"osd"`
	Ended  time.Time `json:"ended,omitzero"`
	Chunks int       `json:"chunks"`
	Healed int       `json:"healed"`
	Bad    int       `json:"bad"`
	Groups int       `json:"groups"`
	// Replicas are the placement groups among those it led with replicas that were not the same.
	Replicas []osd.Differing `json:"replicas,omitempty"`

	Error string `json:"error,omitempty"`
}

func (a *scrubAnswer) set(s osd.Scrubbed, err error) {
	a.Ended, a.Chunks, a.Healed, a.Bad, a.Groups, a.Replicas = s.Ended, s.Chunks, s.Healed, s.Bad, s.Groups, s.Replicas
	if err != nil {
		a.Error = err.Error()
	}
}

func runScrub(c *cli.Context) error {
	scrub := scrubCluster
	if c.String("data") != "" {
		scrub = scrubNode
	}
	answers, err := scrub(c)
	if err == nil {
		err = show(c, answers, func(w io.Writer) error { return writeScrubs(w, answers) })
	}
	if err != nil {
		return err
	}
	return scrubVerdict(answers)
}

func scrubNode(c *cli.Context) (answers []scrubAnswer, err error) {
	for _, arg := range c.Args().Slice() {
		if arg != "0" && arg != "osd.0" {
			return nil, usageError("no OSD %q: a single-node store has only osd.0", arg)
		}
	}
	dir, err := adminDir(c.String("data"))
	if err != nil {
		return nil, err
	}
	err = followAdmin(c.Context, dir, "/scrub", nil, func(a *scrubAnswer) bool {
		if a != nil {
			answers = append(answers, *a)
		}
		return a != nil
	})
	return answers, err
}

func scrubCluster(c *cli.Context) ([]scrubAnswer, error) {
	log := slog.New(slog.NewTextHandler(c.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelError}))
	self, err := openMember(c.String("conf"), log)
	if err != nil {
		return nil, err
	}
	defer self.mons.Close()
	m, err := self.mons.Map(c.Context)
	if err != nil {
		return nil, err
	}
	var answers []scrubAnswer
	for _, arg := range c.Args().Slice() {
		id, err := strconv.Atoi(strings.TrimPrefix(arg, "osd."))
		if err != nil || m.OSD(id) == nil {
			return nil, usageError("no OSD %q", arg)
		}
		answers = append(answers, scrubAnswer{OSD: id})
	}
	if len(answers) == 0 {
		for _, o := range m.OSDs {
			if o.Up {
				answers = append(answers, scrubAnswer{OSD: o.ID})
			}
		}
	}
	conns := osdrpc.NewConns(osdrpc.Options{Self: -1, TLS: self.tls, Log: log})
	defer conns.Close()
	if err := conns.SetMap(m); err != nil {
		return nil, err
	}
	var g errgroup.Group
	for i := range answers {
		a := &answers[i]
		g.Go(func() error {
			conn, err := conns.Conn(a.OSD)
			if err != nil {
				a.Error = err.Error()
			} else {
				a.set(conn.Scrub(c.Context))
			}
			return nil
		})
	}
	return answers, g.Wait()
}

func writeScrubs(w io.Writer, answers []scrubAnswer) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "OSD\tCHUNKS\tHEALED\tDAMAGED\tGROUPS COMPARED\t")
	for _, a := range answers {
		fmt.Fprintf(t, "osd.%d\t%d\t%d\t%d\t%d\t%s\n", a.OSD, a.Chunks, a.Healed, a.Bad, a.Groups, a.Error)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, a := range answers {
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

func scrubVerdict(answers []scrubAnswer) error {
	bad, differ, failed := 0, 0, 0
	for _, a := range answers {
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
		return failure(exitDamaged, "%d chunks are damaged, and no other OSD has a good copy; 'pillarbox health detail' lists the files", bad)
	case differ > 0:
		return failure(exitDamaged, "%d placement groups have replicas that differ", differ)
	case failed > 0:
		return fmt.Errorf("%d of %d OSDs could not be scrubbed", failed, len(answers))
	}
	return nil
}
