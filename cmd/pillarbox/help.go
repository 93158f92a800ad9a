package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// helpWidth is the column at which help text wraps.
const helpWidth = 80

// category is a group of top-level commands in the help and the command reference.
type category struct {
	topic    string // its name in `pillarbox help TOPIC`
	title    string
	commands []string
}

// categories lists every visible top-level command in display order. The short help shows
// the first category, and names the others.
func categories() []category {
	return []category{
		{"common", "Common commands", []string{"setup", "doctor", "status", "health", "top", "migrate", "backup", "restore", "trash", "quota"}},
		{"mail", "Mounts and mail", []string{"mount", "umount", "up", "reload", "account", "import", "export", "leave", "hashed-homes", "hold", "erase", "tier", "compression", "s3", "image"}},
		{"monitoring", "Monitoring", []string{"alerts", "dashboard", "df", "usage", "stats", "where", "pg"}},
		{"cluster", "Cluster administration", []string{"host", "retire", "init", "mon", "osd", "pool", "balancer", "set", "unset", "failover", "failback", "upgrade"}},
		{"security", "Access control", []string{"access", "token", "join", "auth", "client", "audit"}},
		{"recovery", "Integrity and disaster recovery", []string{"rollback", "scrub", "fsck", "verify", "ship", "rescue", "skip-uids"}},
		{"standby", "A second site", []string{"replicate", "demote", "promote", "rejoin", "detach"}},
		{"encryption", "Encryption", []string{"key", "destroy-keys"}},
		{"performance", "Cache and performance", []string{"cache", "warmup", "profile", "bench"}},
		{"general", "General", []string{"settings", "help", "version"}},
	}
}

// commonByTopic has the common commands that `pillarbox help TOPIC` shows before the topic's own.
var commonByTopic = map[string][]string{
	"mail":       {"migrate", "trash", "quota"},
	"monitoring": {"status", "health", "doctor", "top"},
	"cluster":    {"setup"},
	"recovery":   {"backup", "restore", "trash"},
}

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Usage: "show help for a command, or list the commands of a topic", ArgsUsage: "[COMMAND...] | TOPIC",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "all", Usage: "list every command, and the exit codes"}},
		Action: func(c *cli.Context) error {
			text, err := helpText(c.App, c.Args().Slice(), c.Bool("all"))
			if err != nil {
				return err
			}
			_, err = io.WriteString(c.App.Writer, text)
			return err
		},
	}
}

func helpText(app *cli.App, words []string, all bool) (string, error) {
	switch {
	case all && len(words) > 0:
		return "", usageError("--all cannot be combined with a command or a topic")
	case all || slices.Equal(words, []string{"all"}):
		return fullHelp(app), nil
	case len(words) == 0:
		return shortHelp(app), nil
	}
	for _, group := range categories() {
		if len(words) == 1 && words[0] == group.topic {
			group.commands = slices.Concat(commonByTopic[group.topic], group.commands)
			return group.help(app), nil
		}
	}
	cmd := helpSubjects(app)
	for _, name := range words {
		sub := cmd.Command(name)
		if sub == nil {
			return "", unknownCommand(cmd, name)
		}
		cmd = sub
	}
	return commandHelp(cmd), nil
}

// helpSubjects returns the commands and the topics as one tree, for suggestions and completion.
func helpSubjects(app *cli.App) *cli.Command {
	root := &cli.Command{HelpName: app.HelpName, Flags: app.Command("help").Flags, Subcommands: app.VisibleCommands()}
	for _, group := range categories() {
		root.Subcommands = append(root.Subcommands, &cli.Command{Name: group.topic, HelpName: app.HelpName, Usage: group.title, Subcommands: group.members(app)})
	}
	return root
}

func (c category) members(app *cli.App) (list []*cli.Command) {
	for _, name := range c.commands {
		list = append(list, app.Command(name))
	}
	return list
}

func (c category) help(app *cli.App) string {
	text, members := strings.ToUpper(c.title)+":\n", c.members(app)
	for _, cmd := range members {
		text += commandSummary(cmd, nameWidth(members))
	}
	return text
}

func init() { cli.HelpPrinter = printHelp }

// printHelp replaces the parser's templates, which sort categories alphabetically, do not
// wrap and have no examples. The parser sets the signature, and takes no error.
func printHelp(w io.Writer, _ string, subject any) {
	switch subject := subject.(type) {
	case *cli.App:
		_, _ = io.WriteString(w, shortHelp(subject))
	case *cli.Command:
		_, _ = io.WriteString(w, commandHelp(subject))
	}
}

func helpHeader(app *cli.App) string {
	return wrapText("", app.Name+" - "+app.Usage) + "\nUSAGE:\n   pillarbox COMMAND [OPTIONS] [ARGUMENTS]\n"
}

// shortHelp fits a terminal of 24 lines, together with the next prompt.
func shortHelp(app *cli.App) string {
	groups := categories()
	var topics []string
	for _, group := range groups[1:] {
		topics = append(topics, group.topic)
	}
	return helpHeader(app) + "\n" + groups[0].help(app) +
		"\nTOPICS:\n" + wrapText("   ", strings.Join(topics, ", ")) +
		"\n'pillarbox help COMMAND' explains a command. 'pillarbox help TOPIC' lists more\ncommands, and 'pillarbox help --all' lists all commands and the exit codes.\n"
}

func fullHelp(app *cli.App) string {
	text := helpHeader(app) + "   pillarbox help [COMMAND... | TOPIC | --all]\n   pillarbox --version\n"
	for _, group := range categories() {
		text += "\n" + group.help(app)
	}
	return text + exampleHelp(app.Name) + exitHelp() + "\nThe package installs the manual in /usr/share/doc/pillarbox.\n"
}

func commandHelp(cmd *cli.Command) string {
	text := wrapText("", cmd.HelpName+" - "+cmd.Usage) + "\nUSAGE:\n   " + strings.Join(synopsis(cmd), "\n   ") + "\n"
	if cmd.Description != "" {
		text += "\nDESCRIPTION:\n" + wrapText("   ", cmd.Description)
	}
	if len(cmd.Aliases) > 0 {
		text += "\nALSO CALLED:\n   " + strings.Join(cmd.Aliases, ", ") + "\n"
	}
	if subs := cmd.VisibleCommands(); len(subs) > 0 {
		text += "\nCOMMANDS:\n"
		for _, sub := range subs {
			text += commandSummary(sub, nameWidth(subs))
		}
	}
	if flags := flagDocs(cmd); len(flags) > 0 {
		text += "\nOPTIONS:\n"
		for _, f := range flags {
			text += "   " + f.syntax + "\n" + wrapText("         ", f.usage)
		}
	}
	return text + exampleHelp(cmd.HelpName)
}

func nameWidth(commands []*cli.Command) (width int) {
	for _, cmd := range commands {
		width = max(width, len(cmd.Name))
	}
	return width
}

func commandSummary(cmd *cli.Command, width int) string {
	return wrapText(fmt.Sprintf("   %-*s  ", width, cmd.Name), cmd.Usage)
}

func exampleHelp(command string) string {
	lines := examples[command]
	if len(lines) == 0 {
		return ""
	}
	return "\nEXAMPLES:\n   " + strings.Join(lines, "\n   ") + "\n"
}

// synopsis returns one line for each way to call cmd.
func synopsis(cmd *cli.Command) (lines []string) {
	name := cmd.HelpName
	hasFlags := len(flagDocs(cmd)) > 0
	if hasFlags {
		name += " [OPTIONS]"
	}
	if hasFlags || len(cmd.Subcommands) == 0 {
		for args := range strings.SplitSeq(cmd.ArgsUsage, " | ") {
			lines = append(lines, strings.TrimSpace(name+" "+args))
		}
	}
	if len(cmd.Subcommands) > 0 {
		lines = append(lines, cmd.HelpName+" COMMAND")
	}
	return lines
}

// flagDoc describes a flag: syntax is, for example, "--data DIR".
type flagDoc struct{ syntax, usage string }

func flagDocs(cmd *cli.Command) (docs []flagDoc) {
	for _, f := range cmd.VisibleFlags() {
		if f == cli.HelpFlag {
			continue
		}
		syntax, usage, _ := strings.Cut(f.String(), "\t")
		if once, _, repeats := strings.Cut(syntax, " [ "); repeats {
			syntax = once + " ..."
		}
		// A zero value means "not set"; the usage text names the effective default.
		for _, zero := range []string{"false", "0", "0s"} {
			usage = strings.TrimSuffix(usage, " (default: "+zero+")")
		}
		docs = append(docs, flagDoc{syntax, usage})
	}
	return docs
}

// wrapText prints text after prefix and aligns continuation lines with the first.
// Lines that begin with a space are preformatted and are not wrapped.
func wrapText(prefix, text string) string {
	var b strings.Builder
	indent := strings.Repeat(" ", len(prefix))
	width := helpWidth - len(prefix)
	for line := range strings.SplitSeq(text, "\n") {
		for len(line) > width && line[0] != ' ' {
			cut := strings.LastIndexByte(line[:width+1], ' ')
			if cut < 0 {
				break
			}
			b.WriteString(prefix + line[:cut] + "\n")
			prefix, line = indent, line[cut+1:]
		}
		b.WriteString(strings.TrimRight(prefix+line, " ") + "\n")
		prefix = indent
	}
	return b.String()
}

// unknownCommand reports that parent has no subcommand called name.
func unknownCommand(parent *cli.Command, name string) error {
	var names []string
	for _, cmd := range parent.VisibleCommands() {
		names = append(names, cmd.Name)
	}
	hint, isTopic := "", slices.ContainsFunc(categories(), func(c category) bool { return c.topic == name })
	if name == "list" && slices.Contains(names, "ls") {
		hint = ` (did you mean "ls"?)`
	} else if isTopic && parent.HelpName == "pillarbox" {
		hint = fmt.Sprintf(" (for that topic, run 'pillarbox help %s')", name)
	} else if match := closestName(name, names); match != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", match)
	} else if !isPath(name) && isMountPoint(name) {
		hint = fmt.Sprintf(" (for the mount point, write %q)", "./"+name)
	}
	return usageError("unknown command %q%s; see '%s --help'", name, hint, parent.HelpName)
}

// unknownFlag describes a flag that cmd does not have. The name has no dashes.
func unknownFlag(cmd *cli.Command, name string) string {
	var names []string
	for _, f := range cmd.VisibleFlags() {
		names = append(names, f.Names()...)
	}
	text := "unknown flag " + withDashes(name)
	if match := closestName(name, names); match != "" {
		text += " (did you mean " + withDashes(match) + "?)"
	}
	return text
}

func withDashes(flag string) string {
	if len(flag) == 1 {
		return "-" + flag
	}
	return "--" + flag
}

// closestName returns the name that typed probably misspells or abbreviates, or "".
// Unlike cli.SuggestCommand, it suggests nothing when no name is similar.
func closestName(typed string, names []string) string {
	typed = strings.ToLower(typed)
	best, limit := "", min(2, len(typed)/3)
	for _, name := range names {
		if d := editDistance(typed, name); d <= limit {
			best, limit = name, d-1
		}
	}
	if best == "" && len(typed) >= 3 {
		if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, typed) }); i >= 0 {
			return names[i]
		}
	}
	return best
}

// editDistance counts the insertions, deletions, substitutions and adjacent swaps that turn a into b.
func editDistance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					d[i][j] = min(d[i][j], 1+d[i-2][j-2])
				}
			}
		}
	}
	return d[len(a)][len(b)]
}
