package main

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/units"
)

// flagValue translates a value for the flag parser, which knows no days and reads 0100 as octal.
// It leaves an invalid value for the flag parser to report.
func flagValue(cmd *cli.Command, name, value string) string {
	name = strings.TrimLeft(name, "-")
	switch flagNamed(cmd, name).(type) {
	case *cli.DurationFlag:
		if d, err := units.ParseDuration(value); err == nil {
			return d.String()
		}
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag, *cli.IntSliceFlag:
		if name == "files" && units.Unlimited(value) {
			return "0"
		}
		if n, err := strconv.ParseUint(value, 10, 64); err == nil {
			return strconv.FormatUint(n, 10)
		}
	}
	return value
}

// addValueChecks runs reviewFlags before a command. withSettings does so itself, after reading the file.
func addValueChecks(cmd *cli.Command) {
	action := cmd.Action
	if action == nil || cmd.Hidden || strings.Count(cmd.HelpName, " ") == 1 && slices.ContainsFunc(settingsCommands, cmd.HasName) {
		return
	}
	cmd.Action = func(c *cli.Context) error {
		if err := reviewFlags(c); err != nil {
			return err
		}
		return action(c)
	}
}

// deletes reports whether a command, without one of its flags, could delete more or something else.
func deletes(cmd *cli.Command, flag string) bool {
	name := strings.TrimPrefix(cmd.HelpName, "pillarbox ")
	if name == "restore" {
		return flag == "account" // a whole restore takes over the shipped data
	}
	if name == "backup" {
		return false // without a retention it prunes nothing
	}
	return slices.Contains([]string{"prune", "rm", "drop"}, cmd.Name) ||
		slices.ContainsFunc(discard.All, func(g discard.Guard) bool { return slices.Contains(g.Commands, name) })
}

var settingsCommands = []string{"up", "mount", "mon", "osd", "s3", "ship", "backup", "replicate", "dashboard"}

// reviewFlags refuses an empty flag in a command that deletes, and explains retentions and times.
func reviewFlags(c *cli.Context) error {
	for _, f := range c.Command.Flags {
		text, ok := f.(*cli.StringFlag)
		if !ok || !c.IsSet(text.Name) {
			continue
		}
		if err := reviewFlag(c, text, c.String(text.Name)); err != nil {
			return err
		}
	}
	return nil
}

func reviewFlag(c *cli.Context, f *cli.StringFlag, value string) error {
	if value == "" && len(f.EnvVars) == 0 && deletes(c.Command, f.Name) {
		return usageError("%s: --%s is empty; give a value, or omit the option", c.Command.HelpName, f.Name)
	}
	switch f.Name {
	case "retention", "keep":
		return confirmRetention(c, "--"+f.Name, value)
	case "o":
		for _, item := range slices.Backward(splitOptions(value)) {
			if retention, ok := strings.CutPrefix(item, "retention="); ok {
				return confirmRetention(c, "retention", retention)
			}
		}
	case "since", "until", "at":
		if t, ok := units.ParseTime(value, time.Now()); ok && attended(c) {
			_, _ = fmt.Fprintf(c.App.ErrWriter, "--%s %s means %s\n", f.Name, value, t.Local().Format("Monday, 2 January 2006, 15:04:05 MST"))
		}
	}
	return nil
}

// confirmRetention repeats a retention in words, and questions minutes that look like months.
func confirmRetention(c *cli.Context, name, value string) error {
	d, ok := units.ParseRetention(value)
	meaning := fmt.Sprintf("%s %s means %s", name, value, units.Words(d))
	switch {
	case ok && units.MayMeanMonths(value):
		return askOrWarn(c, fmt.Sprintf("%s, not months; write %so for months or %[2]sin for minutes", meaning, strings.TrimSpace(value)))
	case ok && attended(c):
		_, _ = fmt.Fprintln(c.App.ErrWriter, meaning)
	}
	return nil
}

// askOrWarn prints any warnings. On a terminal and without --yes, it also asks whether to continue.
func askOrWarn(c *cli.Context, doubts ...string) error {
	if len(doubts) == 0 {
		return nil
	}
	if err := warn(c.App.ErrWriter, strings.Join(doubts, "; ")); err != nil || c.Bool("yes") || !attended(c) {
		return err
	}
	_, _ = fmt.Fprint(c.App.ErrWriter, "Continue? [y/N] ")
	line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return failure(exitFailure, "not confirmed; nothing has changed")
	}
	return nil
}

// attended reports whether a person can see a question and answer it. A worker repeats
// its supervisor's command line, and must not wait for an answer after a crash.
func attended(c *cli.Context) bool {
	f, ok := c.App.ErrWriter.(*os.File)
	return ok && c.Context.Value(linkKey{}) == nil && term.IsTerminal(int(f.Fd())) && term.IsTerminal(int(os.Stdin.Fd()))
}
