package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/doctor"
	"pillarbox/cmd/internal/settings"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name: "doctor", Usage: "check this host and its mail servers, and show how to fix problems", ArgsUsage: " ",
		Description: "Run it as root on every host. Without --fix, it changes nothing. The exit code is 1 if a check finds a problem or cannot run; a warning does not change it. The checks are " +
			strings.Join(doctor.Names(), ", ") + ".",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "settings", Value: hostSettingsFile, Usage: "the settings `FILE` of this host's services"},
			&cli.StringSliceFlag{Name: "skip", Usage: "leave out a `CHECK`; may be repeated"},
			&cli.StringFlag{Name: "bundle", Usage: "also write a new tar.gz `FILE` for a bug report; it names hosts and accounts, but has no keys, tokens or mail"},
			&cli.BoolFlag{Name: "fix", Usage: "show the fixes that need no judgement, ask, apply them and check again; keeps the old files in " + doctor.OldFilesDir},
			&cli.BoolFlag{Name: "yes", Usage: "with --fix, apply the changes without a prompt"},
			confFlag(), formatFlag(),
		},
		Action: noOperands(runDoctor),
	}
}

func runDoctor(c *cli.Context) error {
	for _, name := range c.StringSlice("skip") {
		if !slices.Contains(doctor.Names(), name) {
			return usageError("--skip %q: the checks are %s", name, strings.Join(doctor.Names(), ", "))
		}
	}
	if c.Bool("yes") && !c.Bool("fix") {
		return usageError("--yes needs --fix")
	}
	host, report, err := examineHost(c)
	if err == nil && c.Bool("fix") {
		var repair *doctor.Repair
		if repair, err = repairHost(c, report); err == nil && repair != nil {
			host, report, err = examineHost(c)
			report.Repair = repair
		}
	}
	if err != nil {
		return err
	}
	if err := showText(c, report, doctorText(report)); err != nil {
		return err
	}
	if c.IsSet("bundle") {
		if err := writeBundle(c, host, report); err != nil {
			return fmt.Errorf("write the bundle: %w", err)
		}
	}
	if report.Problems+report.Unknown > 0 {
		return failure(exitFailure, "%s found; %s could not run", plural.Count(report.Problems, "problem", "problems"), plural.Count(report.Unknown, "check", "checks"))
	}
	return nil
}

func inspectHost(c *cli.Context) (*doctor.Host, error) {
	return doctor.Inspect(c.Context, doctor.Options{
		SettingsPath: c.String("settings"), Conf: c.String("conf"), Log: errorLog(c),
		Load:     func() (*settings.File, error) { return doctorSettings(c) },
		Validate: func() error { return checkSettingsFile(c, c.String("settings")) },
	})
}

// checkMailServers is the admin.MailServerCheck of a command.
func checkMailServers(ctx context.Context, serves func(point string) bool) []error {
	return doctor.OutageProblems(ctx, doctor.Options{Load: func() (*settings.File, error) { return optionalSettings(hostSettingsFile) }}, serves)
}

func examineHost(c *cli.Context) (*doctor.Host, doctor.Report, error) {
	host, err := inspectHost(c)
	if err != nil {
		return nil, doctor.Report{}, err
	}
	return host, host.Check(c.Context, c.StringSlice("skip")), nil
}

// doctorSettings accepts a missing default file, because a host may mount from fstab.
func doctorSettings(c *cli.Context) (*settings.File, error) {
	if c.IsSet("settings") {
		return settings.Load(c.String("settings"), settingsSchema())
	}
	return optionalSettings(c.String("settings"))
}

func optionalSettings(path string) (*settings.File, error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return settings.Load(path, settingsSchema())
}

func writeBundle(c *cli.Context, host *doctor.Host, report doctor.Report) error {
	f, err := os.OpenFile(c.String("bundle"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(host.WriteBundle(c.Context, f, report), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return errorOf(fmt.Fprintf(c.App.ErrWriter, "wrote %s; it names hosts and accounts, so read it before you share it\n", terminal.Quote(f.Name())))
}

func doctorText(report doctor.Report) string {
	var text strings.Builder
	line := func(prefix, s string) {
		if s != "" {
			text.WriteString(prefix + terminal.Escape(strings.TrimSpace(s)) + "\n")
		}
	}
	for _, r := range report.Checks {
		status, examined := string(r.Status), strings.Join(r.Examined, ", ")
		if r.Status == doctor.Problem || r.Status == doctor.Unknown || r.Status == doctor.Warning {
			status, examined = strings.ToUpper(status), ""
		}
		line("", fmt.Sprintf("%-8s %-12s %s", status, r.Name, examined))
		for _, f := range slices.Concat(r.Findings, r.Warnings) {
			line("  - ", f.Problem)
			line("    ", f.Advice)
			line("    fix: ", f.Fix)
		}
		for _, reason := range r.Unknown {
			line("  - not checked: ", reason)
		}
	}
	if n := report.Automatic(); n > 0 {
		fmt.Fprintf(&text, "\n'pillarbox doctor --fix' can fix %d of the problems.\n", n)
	}
	return text.String()
}
