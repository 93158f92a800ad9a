// Command pillarbox stores mail on an object store and shows it as ordinary
// mail directories.
//
// This package parses flags and prints. main.go finds the subcommand; each lives
// in a file of its own. Every failure ends as one line on stderr and a documented
// exit code (exit.go).
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/tuning"
	"pillarbox/internal/host/service"
	"pillarbox/internal/host/version"
	"pillarbox/internal/ops/adminapi"
)

func main() {
	tuning.LimitMemory(0)
	tuning.CalmSysmon()
	os.Exit(run(context.Background(), os.Args, os.Stdout, os.Stderr))
}

// run is the whole program; it returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	app := newApp(stdout, stderr)
	err := runApp(adminapi.WithActor(ctx, invokingUser()), app, args)
	if err == nil {
		return exitOK
	}
	if line := terminal.OneLine(err); line != "" {
		line = strings.TrimPrefix(line, "pillarbox ") // many errors start with the full name of a command
		fmt.Fprintf(stderr, "%spillarbox: %s\n", service.Priority(stderr, slog.LevelError), terminal.Escape(line))
	}
	return exitCode(err)
}

func newApp(stdout, stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:            "pillarbox",
		HelpName:        "pillarbox",
		Usage:           "a distributed object store mounted as a Maildir file system",
		Version:         version.String(),
		Writer:          stdout,
		ErrWriter:       stderr,
		HideHelpCommand: true,
		HideVersion:     true,
		Commands: append([]*cli.Command{
			withSettings(mountTable, upCommand()), helperCmd(), withSettings(mountTable, mountCommand()), umountCommand(), reloadCommand(), statusCommand(), statsCommand(), topCommand(), profileCommand(), warmupCommand(), skipUIDsCommand(), cacheCommand(), dfCommand(),
			quotaCommand(), usageCommand(), accountCommand(), accessCommand(), hashedHomesCommand(), alertsCommand(),
			setupCommand(), retireCommand(), hostCommand(), importCommand(), exportCommand(), migrationCommand(), leaveCommand(), benchCommand(), fsckCommand(), helpCommand(), versionCommand(),
			handingOver("data", initCommand()), withSettings("mon", unprivileged("data", monCommand())), withSettings("osd", unprivileged("data", osdCommand())),
			handingOver("conf", joinCommand()), scrubCommand(), whereCommand(), pgCommand(), withSettings("s3", unprivileged("conf", s3Command())), keyCommand(), destroyKeysCommand(), eraseCommand(), rollbackCommand(), verifyCommand(),
			withSettings("ship", unprivileged("data", shipCommand())), withSettings("backup", backupCommand()), handingOver("data", rebuildCommand()),
			withSettings("replicate", unprivileged("conf", replicateCommand())), demoteCommand(), promoteCommand(), rejoinCommand(), detachCommand(),
			unprivileged("data", failoverCommand()), failbackCommand(), rescueCommand(), upgradeCommand(), compressionCommand(), withSettings(dashboardTable, dashboardCommand()),
			trashCommand(), holdCommand(), imageCommand(), tierCommand(), doctorCommand(), settingsCommand(), manualCommand(), completeCommand(),
		}, clusterCommands()...),
		Flags:          []cli.Flag{cli.HelpFlag, &cli.BoolFlag{Name: "version", Usage: "print the version and commit"}},
		ExitErrHandler: func(*cli.Context, error) {}, // run does it
		OnUsageError:   onUsageError,
		Before: func(c *cli.Context) error {
			if c.Bool("version") && c.Args().Present() {
				return usageError("--version cannot be combined with a command")
			}
			return nil
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return unknownCommand(c.Command, c.Args().First())
			}
			if c.Bool("version") {
				return printVersion(c)
			}
			return cli.ShowAppHelp(c)
		},
	}
	app.Setup() // first, because it prefixes any HelpName that is already set
	finishCommands(app.Name, app.Commands)
	return app
}

// finishCommands gives each command its full name and usage error handling.
func finishCommands(parent string, list []*cli.Command) {
	for _, cmd := range list {
		if cmd.OnUsageError == nil {
			cmd.OnUsageError = onUsageError
		}
		cmd.HideHelpCommand = true
		cmd.HelpName = parent + " " + cmd.Name
		if cmd.Action == nil && len(cmd.Subcommands) > 0 {
			cmd.Action = noOperands(func(c *cli.Context) error {
				return usageError("%s needs a command; see '%[1]s --help'", c.Command.HelpName)
			})
		}
		addValueChecks(cmd)
		addHostDefault(cmd)
		finishCommands(cmd.HelpName, cmd.Subcommands)
	}
}

func onUsageError(c *cli.Context, err error, _ bool) error {
	if exitCode(err) != exitFailure {
		return err
	}
	name := c.App.HelpName
	if c.Command != nil && c.Command.HelpName != "" {
		name = c.Command.HelpName
	}
	text := strings.TrimPrefix(name+": "+parseError(c, err), "pillarbox: ") // run adds that
	return usageError("%s; see '%s --help'", text, name)
}

// parseError adds a suggestion or the expected type of value to an error of the flag parser.
func parseError(c *cli.Context, err error) string {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok && c.Command != nil {
		return unknownFlag(c.Command, name)
	}
	text, unread := strings.CutSuffix(err.Error(), ": parse error")
	if !unread || c.Command == nil {
		return err.Error()
	}
	for _, f := range c.Command.Flags {
		_, isTime := f.(*cli.DurationFlag)
		if isTime && slices.ContainsFunc(f.Names(), func(name string) bool { return strings.HasSuffix(text, " flag -"+name) }) {
			return text + ": must be a duration with its unit, such as 10s or 2h"
		}
	}
	return text + ": must be a number"
}

// arrange brings the arguments into the order the flag parser wants: flags
// before operands. Called as mount.pillarbox, as mount(8) does, it means mount.
func arrange(app *cli.App, args []string) []string {
	if filepath.Base(args[0]) == "mount.pillarbox" {
		args = slices.Insert(slices.Clone(args), 1, "mount")
	}
	if len(args) < 2 {
		return args
	}
	if slices.Equal(args[1:], []string{"--help", "--all"}) {
		return []string{args[0], "help", "--all"}
	}
	cmd := app.Command(args[1])
	if cmd == nil {
		return args
	}
	words := 2 // the subcommand, and its own
	args = slices.Clone(args)
	for len(args) > words && cmd.Command(lowerSwitch(args[words])) != nil {
		args[words] = lowerSwitch(args[words])
		cmd = cmd.Command(args[words])
		words++
	}
	var flags, operands []string
	for rest := args[words:]; len(rest) > 0; rest = rest[1:] {
		a := rest[0]
		switch {
		case a == "--":
			operands = append(operands, rest[1:]...)
			rest = rest[len(rest)-1:]
		case (a == "--help" || a == "-h") && len(cmd.Subcommands) == 0:
			return append(slices.Clone(args[:words]), a) // the parser would treat an operand as a help topic
		case len(a) < 2 || a[0] != '-':
			operands = append(operands, a)
		default:
			if name, value, ok := strings.Cut(a, "="); ok {
				a = name + "=" + flagValue(cmd, name, value)
			}
			flags = append(flags, a)
			if takesValue(cmd, a) {
				if len(rest) == 1 {
					return append(slices.Clone(args[:words]), flags...) // the parser says what is missing
				}
				flags = append(flags, flagValue(cmd, a, rest[1]))
				rest = rest[1:]
			}
		}
	}
	out := append(slices.Clone(args[:words]), flags...)
	if len(operands) == 0 {
		return out
	}
	return append(append(out, "--"), operands...)
}

// takesValue says whether a flag's value is the next argument.
func takesValue(cmd *cli.Command, arg string) bool {
	f := flagNamed(cmd, strings.TrimLeft(arg, "-"))
	_, isBool := f.(*cli.BoolFlag)
	return f != nil && !isBool
}

// operands returns the command's operands, named by want, or a usage error. Of the last
// one there may be several if its name ends with "...".
func operands(c *cli.Context, want ...string) ([]string, error) {
	if len(want) == 0 && c.NArg() > 0 && len(c.Command.Subcommands) > 0 {
		return nil, unknownCommand(c.Command, c.Args().First())
	}
	several := len(want) > 0 && strings.HasSuffix(want[len(want)-1], "...")
	if c.NArg() < len(want) || c.NArg() > len(want) && !several {
		what := "no arguments"
		if len(want) > 0 {
			what = strings.Join(want, " ")
		}
		return nil, usageError("%s takes %s (arguments given: %d); see '%[1]s --help'", c.Command.HelpName, what, c.NArg())
	}
	for i, a := range c.Args().Slice() {
		if a == "" {
			return nil, usageError("%s: %s is empty", c.Command.HelpName, want[min(i, len(want)-1)])
		}
	}
	return c.Args().Slice(), nil
}

// noOperands is the action of a command that takes no operands.
func noOperands(run cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if _, err := operands(c); err != nil {
			return err
		}
		return run(c)
	}
}

// withOperands is the action of a command that requires every operand in its ArgsUsage.
// An operand in brackets has a default, which the caller has already supplied.
func withOperands(run func(c *cli.Context, args []string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := operands(c, strings.Fields(strings.Trim(c.Command.ArgsUsage, "[]"))...)
		if err != nil {
			return err
		}
		return run(c, args)
	}
}

// needs refuses a command without these flags in one line. (With Required the
// parser would print the whole help instead, and end with another exit code.)
func needs(flags ...string) cli.BeforeFunc {
	return func(c *cli.Context) error {
		for _, name := range flags {
			if c.String(name) == "" {
				return usageError("%s needs --%s; see '%[1]s --help'", c.Command.HelpName, name)
			}
		}
		return nil
	}
}
