package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"pillarbox/cmd/internal/doctor"
	"pillarbox/internal/core/terminal"
)

// repairHost shows the automatic fixes, asks, and applies them. It returns nil if there are none.
func repairHost(c *cli.Context, report doctor.Report) (*doctor.Repair, error) {
	repair, err := doctor.PlanRepair(c.Context, report)
	if err != nil {
		return nil, err
	}
	if repair == nil {
		return nil, errorOf(fmt.Fprintln(c.App.ErrWriter, "There is nothing to fix automatically."))
	}
	if _, err := io.WriteString(c.App.ErrWriter, repairText(repair)); err != nil {
		return nil, err
	}
	if err := confirmRepair(c); err != nil {
		return nil, err
	}
	if err = repair.Apply(c.Context); repair.OldFiles != "" {
		err = cmp.Or(err, errorOf(fmt.Fprintf(c.App.ErrWriter, "The old files are in %s.\n\n", repair.OldFiles)))
	}
	return repair, err
}

func confirmRepair(c *cli.Context) error {
	if c.Bool("yes") {
		return nil
	}
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return usageError("nothing has changed; confirm with --yes, or run the command on a terminal")
	}
	return askYesNo(c.App.ErrWriter, "Apply these changes?")
}

func repairText(repair *doctor.Repair) string {
	var text strings.Builder
	section := func(heading string, lines []string) {
		if len(lines) == 0 {
			return
		}
		text.WriteString(heading + "\n")
		for _, line := range lines {
			text.WriteString("  " + terminal.Escape(line) + "\n")
		}
		text.WriteString("\n")
	}
	var diff string
	for _, file := range repair.Files {
		diff += file.Diff
	}
	section("Problems to fix:", repair.Problems)
	section("Changes to files:", strings.FieldsFunc(diff, func(r rune) bool { return r == '\n' }))
	section("Commands to run:", repair.Commands)
	return text.String()
}
