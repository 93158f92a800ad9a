package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/alert"
)

func alertsCommand() *cli.Command {
	return &cli.Command{
		Name: "alerts", Usage: "report changes of health by mail or to a URL",
		Description: "Turn alerts on with 'pillarbox setup --alert'.",
		Subcommands: []*cli.Command{{
			Name: "test", Usage: "send a test message from this host to each destination",
			Flags: alertSiteFlags(), Action: withAlertSite(testAlerts),
		}, {
			Name: "check", Usage: "read health once, and send the messages that are due",
			Description: alert.Timer + " runs this every minute. The exit code is 1 if a message could not be sent; the next run tries again.",
			Flags:       append(alertSiteFlags(), &cli.DurationFlag{Name: "delay", Value: alert.DefaultDelay, Usage: "report a change once it has lasted for `TIME`"}),
			Action:      withAlertSite(checkAlerts),
		}, {
			Name: "set", Usage: "test and save the destinations on a site without systemd",
			Description: "Then run 'pillarbox alerts check' every minute on each server.",
			Flags:       append(slices.Concat(alertSiteFlags(), destinationFlags()), &cli.BoolFlag{Name: "force", Usage: "accept an address that Postfix does not know"}),
			Action:      withAlertSite(setAlerts),
		}},
	}
}

func alertSiteFlags() []cli.Flag {
	return append(reportFlags(),
		&cli.StringFlag{Name: "state-dir", Value: alert.StateDir, Usage: "`DIR` for this host's copy of the destinations and the reported problems"},
		&cli.StringFlag{Name: "host", Usage: "this host's `NAME` in messages (default: the host name)"})
}

func destinationFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "alert", Usage: "report the site's health to `DESTINATION`: a mail address, a URL, the absolute path of a file that lists them, or off; repeat for several"},
		&cli.StringFlag{Name: "heartbeat", Usage: "request `URL` every minute as a sign of life; also takes a file's absolute path, or off"},
	}
}

func parseAlertSettings(c *cli.Context) (s alert.Settings, _ error) {
	if c.IsSet("alert") {
		to, err := parseDestinations(c.StringSlice("alert")...)
		if err != nil {
			return s, usageError("--alert: %w", err)
		}
		s.To = &to
	}
	if c.IsSet("heartbeat") {
		to, err := parseDestinations(c.String("heartbeat"))
		off, oneURL := len(to) == 0, len(to) == 1 && to[0].IsURL()
		if usable := off || oneURL; err != nil || !usable {
			return s, usageError("--heartbeat: must be one URL that begins with https:// or http://, a readable file with one, or off")
		}
		s.Heartbeat = new(cmp.Or(to...))
	}
	return s, nil
}

func parseDestinations(values ...string) (list []alert.Destination, _ error) {
	if slices.Equal(values, []string{"off"}) {
		return nil, nil
	}
	for _, value := range values {
		var more []alert.Destination
		var err error
		if value == "off" {
			err = errors.New("off cannot be combined with a destination")
		} else if strings.HasPrefix(value, "/") {
			more, err = alert.ReadDestinations(value)
		} else if d, bad := alert.ParseDestination(value); bad != nil {
			err = fmt.Errorf("%w; a file needs its absolute path", bad)
		} else {
			list = append(list, d)
		}
		if list = append(list, more...); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// reviewDestinations fails for an address that would get no mail, unless force is set.
func reviewDestinations(c *cli.Context, s alert.Settings, force bool) (warnings []string, _ error) {
	if s.To == nil || !slices.ContainsFunc(*s.To, func(to alert.Destination) bool { return !to.IsURL() }) {
		return nil, nil
	}
	host, err := inspectHost(c)
	if err == nil && !force {
		err = host.CheckDeliverable(c.Context, *s.To)
	}
	switch {
	case err == nil:
		return host.ReviewDestinations(c.Context, *s.To), nil
	case force:
		return []string{"cannot check the addresses of --alert: " + err.Error()}, nil
	}
	return nil, fmt.Errorf("--alert: %w; if the address is right, use --force in a command that only sets alerts", err)
}

func withAlertSite(run func(*cli.Context, alert.Site) error) cli.ActionFunc {
	return noOperands(func(c *cli.Context) error {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		return run(c, alert.Site{Open: selector(c).OpenForAlerts, Dir: cmp.Or(c.String("state-dir"), alert.StateDir), Host: cmp.Or(c.String("host"), host)})
	})
}

func testAlerts(c *cli.Context, site alert.Site) error {
	state, err := site.Read(c.Context)
	if err != nil {
		return err
	}
	if !state.Enabled() {
		return failure(exitFailure, "alerts are off; run 'pillarbox setup --alert ADDRESS'")
	}
	sent, err := state.Settings().Test(c.Context, site.Host)
	return cmp.Or(showSent(c, sent), err)
}

func checkAlerts(c *cli.Context, site alert.Site) error {
	sent, err := site.Check(c.Context, c.Duration("delay"))
	return cmp.Or(showSent(c, sent), err)
}

func setAlerts(c *cli.Context, site alert.Site) error {
	settings, err := parseAlertSettings(c)
	if err != nil {
		return err
	}
	if settings == (alert.Settings{}) {
		return usageError("%s needs --alert or --heartbeat", c.Command.HelpName)
	}
	warnings, err := reviewDestinations(c, settings, c.Bool("force"))
	for _, text := range warnings {
		err = cmp.Or(err, warn(c.App.ErrWriter, text))
	}
	if err != nil {
		return err
	}
	sent, err := settings.Test(c.Context, site.Host)
	if err == nil {
		err = site.Configure(c.Context, settings)
	}
	return cmp.Or(showSent(c, sent), err)
}

func showSent(c *cli.Context, sent []alert.Sent) error {
	var text strings.Builder
	for _, s := range sent {
		fmt.Fprintf(&text, "sent to %s: %s\n", s.To, s.Subject)
	}
	return showText(c, append([]alert.Sent{}, sent...), text.String())
}
