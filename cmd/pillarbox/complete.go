package main

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
)

// completeCommand serves the shell completion scripts in deploy/completion. Its operands are
// the words after "pillarbox", up to the possibly empty one at the cursor. It prints one
// candidate per line, with a tab and a description. Without candidates, the shell completes file names.
func completeCommand() *cli.Command {
	return &cli.Command{
		Name: "complete-words", Hidden: true, Usage: "list the completions of a command line", ArgsUsage: "-- WORD...",
		Action: func(c *cli.Context) error {
			if c.NArg() == 0 {
				return usageError("%s takes at least one WORD", c.Command.HelpName)
			}
			words := c.Args().Slice()
			before, typed := words[:len(words)-1], words[len(words)-1]
			for _, next := range candidates(c.App, before, strings.HasPrefix(typed, "-")) {
				if !strings.HasPrefix(next.word, typed) {
					continue
				}
				if _, err := fmt.Fprintf(c.App.Writer, "%s\t%s\n", next.word, next.description); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

type candidate struct{ word, description string }

// candidates returns the flags or the subcommands that may follow the words.
func candidates(app *cli.App, words []string, wantFlags bool) (list []candidate) {
	cmd := &cli.Command{Subcommands: app.Commands, Flags: app.Flags}
	if len(words) > 0 && words[0] == "help" {
		cmd, words = helpSubjects(app), words[1:]
	}
	for len(words) > 0 && cmd.Command(words[0]) != nil {
		cmd, words = cmd.Command(words[0]), words[1:]
	}
	for i, word := range words {
		if word == "--" || i == len(words)-1 && strings.HasPrefix(word, "-") && takesValue(cmd, word) {
			return nil
		}
	}
	switch {
	case wantFlags:
		for _, f := range flagDocs(cmd) {
			list = append(list, candidate{strings.TrimSuffix(strings.Fields(f.syntax)[0], ","), f.usage})
		}
		list = append(list, candidate{"--help", "show help"})
	case len(words) == 0:
		for _, sub := range cmd.VisibleCommands() {
			list = append(list, candidate{sub.Name, sub.Usage})
		}
	}
	return list
}
