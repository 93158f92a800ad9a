package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/moncmd"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/monop"
	"pillarbox/mon"
)

func okToStopCommand() *cli.Command {
	return onStore(&cli.Command{
		Name: "ok-to-stop", ArgsUsage: "TARGET...",
		Usage:       "check that all mail stays available if these hosts or daemons stop together; exit with 11 if not, or if that is unknown",
		Description: "A TARGET is an OSD (3 or osd.3), a monitor (mon.a), or a host with its OSDs and its monitor (s1 or host=s1).",
		Flags: adminFlags(
			&cli.BoolFlag{Name: "reserve", Usage: "if the stop is safe, refuse other stops until these daemons have restarted"},
			&cli.DurationFlag{Name: "ttl", Value: 30 * time.Minute, Usage: "with --reserve: end the reservation after `TIME` at the latest"},
			&cli.DurationFlag{Name: "wait", Usage: "wait up to `TIME` until the stop is safe"},
			&cli.BoolFlag{Name: "release", Usage: "end the reservation for these targets"},
		),
		Action: runOKToStop,
	})
}

func parseStop(c *cli.Context) (opt admin.StopOptions, err error) {
	ttl := c.Duration("ttl")
	switch opt.Wait = c.Duration("wait"); {
	case c.Bool("release") && (c.Bool("reserve") || c.IsSet("wait")):
		return opt, usageError("--release cannot be used with --reserve or --wait")
	case c.IsSet("ttl") && !c.Bool("reserve"):
		return opt, usageError("--ttl needs --reserve")
	case ttl < moncmd.MinStopTTL || ttl > moncmd.MaxStopTTL:
		return opt, usageError("--ttl must be from %v to %gh", moncmd.MinStopTTL, moncmd.MaxStopTTL.Hours())
	case opt.Wait < 0:
		return opt, usageError("--wait must not be negative")
	case c.Bool("reserve"):
		opt.Reserve = ttl
	}
	opt.Stop, err = parseRequest(c, monop.OSDOKToStop, "TARGET...")
	return opt, err
}

func runOKToStop(c *cli.Context) error {
	opt, err := parseStop(c)
	if err != nil {
		return err
	}
	if c.Bool("release") {
		done, err := askCluster(c, monop.StopRelease, opt.Stop)
		if err != nil {
			return err
		}
		return showf(c, done, "done%s\n", noteOf(done))
	}
	return withCluster(c, func(s *admin.Store) error {
		v, err := s.OKToStop(c.Context, opt)
		if err == nil {
			err = showText(c, v, verdictText(&v))
		}
		if err == nil && !v.OK {
			return failure(exitUnsafe, "it is not safe to stop %s now", strings.Join(v.Daemons(), ", "))
		}
		return err
	})
}

func verdictText(v *mon.StopVerdict) string {
	text := ""
	if v.OK {
		text = "ok to stop " + strings.Join(v.Daemons(), ", ") + "\n"
	}
	if v.Reservation != nil {
		text += terminal.Escape(v.Reservation.String()) + "\n"
	}
	for _, r := range v.Reasons {
		text += fmt.Sprintf("%s: %s\n", r.Code, terminal.Escape(r.Message))
	}
	for _, warning := range v.Warnings {
		text += "warning: " + terminal.Escape(warning) + "\n"
	}
	return text
}

func osdNames(ids []int) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint("osd.", id)
	}
	return strings.Join(names, ", ")
}
