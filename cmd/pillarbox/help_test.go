package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func allCommands(list []*cli.Command) (all []*cli.Command) {
	for _, cmd := range list {
		all = append(append(all, cmd), allCommands(cmd.VisibleCommands())...)
	}
	return all
}

// outputOf runs a command line in this process and returns its stdout and stderr.
func outputOf(t *testing.T, wantCode int, line string) string {
	t.Helper()
	var out strings.Builder
	if code := run(t.Context(), strings.Fields("pillarbox "+line), &out, &out); code != wantCode {
		t.Errorf("%s: exit code %d, want %d: %s", line, code, wantCode, &out)
	}
	return out.String()
}

func TestCommandsHaveCategoryAndExample(t *testing.T) {
	listed := map[string]int{}
	for _, group := range categories() {
		for _, name := range group.commands {
			listed[name]++
		}
	}
	for _, cmd := range newApp(io.Discard, io.Discard).VisibleCommands() {
		if listed[cmd.Name] != 1 {
			t.Errorf("%s must appear once in categories (help.go)", cmd.Name)
		}
		if len(examples[cmd.HelpName]) == 0 {
			t.Errorf("%s has no entry in examples.go", cmd.Name)
		}
	}
}

func TestExamplesParse(t *testing.T) {
	for name, lines := range examples {
		for _, line := range lines {
			app := newApp(io.Discard, io.Discard)
			names := []string{app.Name}
			for _, cmd := range allCommands(app.VisibleCommands()) {
				names = append(names, cmd.HelpName)
				cmd.Action = func(c *cli.Context) error {
					if strings.TrimSpace(cmd.ArgsUsage) != "" {
						return nil
					}
					_, err := operands(c)
					return err
				}
			}
			if !slices.Contains(names, name) {
				t.Errorf("example for unknown command %q", name)
			}
			if err := app.RunContext(t.Context(), arrange(app, strings.Fields(line))); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

func TestHelpAndVersionForms(t *testing.T) {
	forms := map[string]string{"": "help", "--help": "help", "help all": "help --all", "--help --all": "help --all", "--version": "version", "umount /mail --help": "help umount"}
	for _, cmd := range allCommands(newApp(io.Discard, io.Discard).VisibleCommands()) {
		if name := strings.TrimPrefix(cmd.HelpName, "pillarbox "); name != "help" {
			forms[name+" --help"] = "help " + name
		}
	}
	for a, b := range forms {
		if got, want := outputOf(t, exitOK, a), outputOf(t, exitOK, b); got != want || got == "" {
			t.Errorf("%s prints:\n%s\n%s prints:\n%s", a, got, b, want)
		}
	}
	outputOf(t, exitUsage, "--version help")
}

func TestHelpFitsOneScreen(t *testing.T) {
	help := outputOf(t, exitOK, "help")
	lines := strings.Split(help, "\n") // the last one is the prompt's
	if len(lines) > 24 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > helpWidth }) {
		t.Errorf("the help exceeds 24 lines of %d columns:\n%s", helpWidth, help)
	}
}

func TestHelpLeadsToEveryCommand(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	short, all := outputOf(t, exitOK, "help"), outputOf(t, exitOK, "help --all")
	for _, group := range categories() {
		if app.Command(group.topic) != nil {
			t.Errorf("the topic %s hides a command", group.topic)
		}
		topic := outputOf(t, exitOK, "help "+group.topic)
		if _, topics, _ := strings.Cut(short, "TOPICS:"); !strings.Contains(topics, group.topic) && !strings.Contains(short, topic) {
			t.Errorf("the help omits the topic %s", group.topic)
		}
		for _, name := range slices.Concat(group.commands, commonByTopic[group.topic]) {
			if row := "\n   " + name + " "; !strings.Contains(topic, row) || !strings.Contains(all, row) {
				t.Errorf("'help %s' or 'help --all' omits %s", group.topic, name)
			}
		}
	}
	outputOf(t, exitUsage, "help --all osd")
}

func TestSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":          `(did you mean "status"?); see 'pillarbox --help'`,
		"unmount":         `did you mean "umount"?`,
		"osd tere":        `(did you mean "tree"?); see 'pillarbox osd --help'`,
		"help pool craet": `unknown command "craet"; see 'pillarbox pool --help'`,
		"help clustr":     `did you mean "cluster"?`,
		"help pool mig":   `did you mean "migrate"?`,
		"up --dtaa x":     "unknown flag --dtaa (did you mean --data?)",
		"--verison":       "did you mean --version?",
		"recovery":        "run 'pillarbox help recovery'",
		"trash list":      `did you mean "ls"?`,
		"up -z":           "unknown flag -z; see",
		"inotify-helpe":   `unknown command "inotify-helpe"; see`,
	} {
		if got := outputOf(t, exitUsage, line); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%s: got %q, want one line with %q", line, got, want)
		}
	}
}
