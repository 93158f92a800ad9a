package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/monitoring/alert"
)

func alertsCommand() *cli.Command {
	return &cli.Command{
		Name: "alerts", Usage: "report changes of health by mail or to a URL",
		Description: "Turn alerts on with 'pillarbox setup --alert'.",
		Subcommands: []*cli.Command{{
			Name: "test", Usage: "send a test message from this host to each destination",
			Description: "The message is as long as the longest alert, and takes the same route. With systemd, " + alert.Service + " sends it.",
			Flags:       alertSiteFlags(), Action: withAlertSite(testAlerts),
		}, {
			Name: "check", Usage: "read health once, and send the messages that are due",
			Description: alert.Timer + " runs this every minute. The exit code is 1 if a message could not be sent; the next run tries again.",
			Flags:       append(alertSiteFlags(), &cli.DurationFlag{Name: "delay", Value: alert.DefaultDelay, Usage: "report a change once it has lasted for `TIME`"}),
			Action:      withAlertSite(checkAlerts),
		}, {
			Name: "set", Usage: "test and save the destinations on a site without systemd",
			Description: "It also saves the shell's proxy variables for this host. Then run 'pillarbox alerts check' every minute on each server.",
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
		&cli.StringFlag{Name: "alert-relay", Usage: "send alert mail through `URL`: smtp://[USER@]HOST[:PORT] or smtps://...; auto uses each host's Postfix relayhost, or else delivers directly"},
		&cli.StringFlag{Name: "alert-password-file", Usage: "read the password of the relay's user from `FILE`"},
		&cli.StringFlag{Name: "alert-from", Usage: "send alert mail from `ADDRESS`; auto uses the relay's user if that is an address, or else root"},
	}
}

func parseAlertRelay(c *cli.Context) (relay alert.Relay, err error) {
	if text := c.String("alert-relay"); c.IsSet("alert-relay") && text != "auto" {
		if relay, err = alert.ParseRelay(text); err != nil {
			return relay, usageError("--alert-relay: %w", err)
		}
	}
	if (relay.User != "") != c.IsSet("alert-password-file") {
		return relay, usageError("a login needs both --alert-relay smtp://USER@HOST and --alert-password-file")
	}
	if relay.User != "" {
		if relay.Password, err = alert.ReadPassword(c.String("alert-password-file")); err != nil {
			return relay, usageError("--alert-password-file: %w", err)
		}
	}
	return relay, nil
}

func parseAlertRoute(c *cli.Context, s *alert.Settings) error {
	if c.IsSet("alert-relay") || c.IsSet("alert-password-file") {
		relay, err := parseAlertRelay(c)
		if err != nil {
			return err
		}
		s.Relay = &relay
	}
	if from := c.String("alert-from"); from == "auto" {
		s.From = new("")
	} else if c.IsSet("alert-from") {
		if err := alert.CheckSender(from); err != nil {
			return usageError("--alert-from: %w", err)
		}
		s.From = &from
	}
	if s.ChangesRoute() && s.To != nil && !slices.ContainsFunc(*s.To, alert.Destination.IsMail) {
		return usageError("%w", alert.ErrRouteWithoutMail)
	}
	return nil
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
	err := parseAlertRoute(c, &s)
	return s, err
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
	if s.Relay != nil {
		if problem := s.Relay.Warning(c.Context); problem != "" {
			warnings = append(warnings, problem)
		}
	}
	if s.To == nil || !slices.ContainsFunc(*s.To, alert.Destination.IsMail) {
		return warnings, nil
	}
	host, err := inspectHost(c)
	if err == nil && !force {
		err = host.CheckDeliverable(c.Context, *s.To)
	}
	switch {
	case err == nil:
		return append(warnings, host.ReviewDestinations(c.Context, *s.To)...), nil
	case force:
		return append(warnings, "cannot check the addresses of --alert: "+err.Error()), nil
	}
	return nil, fmt.Errorf("--alert: %w; if the address is right, use --force in a command that only sets alerts", err)
}

func withAlertSite(run func(*cli.Context, alert.Site) error) cli.ActionFunc {
	return noOperands(func(c *cli.Context) error {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		return run(c, alert.Site{
			Open: selector(c).OpenForAlerts, Dir: cmp.Or(c.String("state-dir"), alert.StateDir),
			Host: cmp.Or(c.String("host"), host), Machine: alert.MachineID(), Progress: progressLines(c),
		})
	})
}

func testAlerts(c *cli.Context, site alert.Site) error {
	env, err := site.UseEnvironment(c.Context, false)
	if err != nil {
		return err
	}
	state, err := site.Read(c.Context)
	if err != nil {
		return err
	}
	if !state.Enabled() && site.AwaitsAdoption(c.Context) {
		return failure(exitFailure, "alerts are off in this restored store; those of the original return after a backup with --adopt, or run 'pillarbox setup --alert ADDRESS'")
	}
	if !state.Enabled() {
		return failure(exitFailure, "alerts are off; run 'pillarbox setup --alert ADDRESS'")
	}
	sent, err := site.TestSaved(c.Context, state)
	if err == nil {
		err = site.SaveEnvironment(env)
	}
	return cmp.Or(showSent(c, sent), err)
}

func checkAlerts(c *cli.Context, site alert.Site) error {
	_, envErr := site.UseEnvironment(c.Context, false) // some destinations may work without it
	sent, err := site.Check(c.Context, c.Duration("delay"))
	if err := selector(c).ReportMailServers(c.Context); err != nil { // the check reports a store that does not respond
		errorLog(c).Debug("cannot report the state of the mail servers", "err", err)
	}
	return cmp.Or(showSent(c, sent), errors.Join(err, envErr))
}

func setAlerts(c *cli.Context, site alert.Site) error {
	settings, err := parseAlertSettings(c)
	if err != nil {
		return err
	}
	if settings == (alert.Settings{}) {
		return usageError("%s needs --alert or --heartbeat", c.Command.HelpName)
	}
	env, err := site.UseEnvironment(c.Context, true)
	if err != nil {
		return err
	}
	warnings, err := reviewDestinations(c, settings, c.Bool("force"))
	for _, text := range warnings {
		err = cmp.Or(err, warn(c.App.ErrWriter, text))
	}
	if err != nil {
		return err
	}
	sent, err := site.Test(c.Context, settings)
	if err == nil {
		err = site.SaveEnvironment(env)
	}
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
