package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

var updateReference = flag.Bool("update", false, "rewrite docs/reference/commands.md")

const referenceIntro = "# Command reference\n\n" +
	"<!-- Generated from cmd/pillarbox by `make docs`. Do not edit. -->\n\n" +
	"`pillarbox help COMMAND` prints the same information. Options may come before or after a command's arguments.\n" +
	"An option followed by `...` may be repeated. `[$NAME]` is an environment variable that also sets the option.\n" +
	"`pillarbox --version` prints the version and commit.\n\n"

func TestCommandReference(t *testing.T) {
	const path = "../../docs/reference/commands.md"
	want := commandReference(newApp(io.Discard, io.Discard))
	if *updateReference {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/reference/commands.md is stale; run 'make docs'")
	}
}

func commandReference(app *cli.App) string {
	index, body := "| Category | Commands |\n|---|---|\n", ""
	for _, group := range categories() {
		var links []string
		body += "\n## " + group.title + "\n"
		for _, name := range group.commands {
			links = append(links, commandLink(app.Command(name)))
			body += commandSection(app.Command(name), "###")
		}
		index += "| " + group.title + " | " + strings.Join(links, ", ") + " |\n"
	}
	body += "\n## Exit codes\n\n[`fsck`](#pillarbox-fsck) and [`import`](#pillarbox-import) list their own.\n\n| Code | Meaning |\n|---|---|\n"
	for code, meaning := range exitMeaning() {
		body += fmt.Sprintf("| %d | %s |\n", code, meaning)
	}
	return referenceIntro + index + body
}

func commandLink(cmd *cli.Command) string {
	return "[`" + cmd.Name + "`](#" + strings.ReplaceAll(cmd.HelpName, " ", "-") + ")"
}

func commandSection(cmd *cli.Command, heading string) string {
	escape := strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`).Replace
	text := "\n" + heading + " " + cmd.HelpName + "\n\n" + escape(strings.ToUpper(cmd.Usage[:1])+cmd.Usage[1:]) + ".\n"
	text += "\n```\n" + strings.Join(synopsis(cmd), "\n") + "\n```\n"
	if len(cmd.Aliases) > 0 {
		text += "\nAlso called `" + strings.Join(cmd.Aliases, "`, `") + "`.\n"
	}
	if cmd.Description != "" {
		text += "\n" + escape(cmd.Description) + "\n"
	}
	if flags := flagDocs(cmd); len(flags) > 0 {
		text += "\n| Option | Description |\n|---|---|\n"
		for _, f := range flags {
			text += "| `" + f.syntax + "` | " + escape(f.usage) + " |\n"
		}
	}
	if lines := examples[cmd.HelpName]; len(lines) > 0 {
		text += "\nExamples:\n\n```sh\n" + strings.Join(lines, "\n") + "\n```\n"
	}
	for _, sub := range cmd.VisibleCommands() {
		text += commandSection(sub, "####")
	}
	return text
}
