package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
)

// formatFlag is --format of a command that answers once.
func formatFlag() cli.Flag { return formatFlagFor("output `FORMAT`: text or json") }

func formatFlagFor(usage string) cli.Flag {
	return &cli.StringFlag{Name: "format", Value: "text", Usage: usage, Action: func(_ *cli.Context, f string) error {
		if f != "text" && f != "json" {
			return usageError("format %q: must be text or json", f)
		}
		return nil
	}}
}

// show writes an answer in the format asked for.
func show(c *cli.Context, answer any, text func(io.Writer) error) error {
	if c.String("format") == "json" {
		return writeJSON(c.App.Writer, answer)
	}
	return text(c.App.Writer)
}

// showText is show for a text that is already formatted.
func showText(c *cli.Context, answer any, text string) error { return showf(c, answer, "%s", text) }

// showf is show for a text that fmt.Printf can format.
func showf(c *cli.Context, answer any, format string, args ...any) error {
	return show(c, answer, func(w io.Writer) error { return errorOf(fmt.Fprintf(w, format, args...)) })
}

func writeJSON(w io.Writer, answer any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(answer)
}

// writeTable aligns the tab-separated columns of a text.
func writeTable(w io.Writer, text string) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, err := io.WriteString(table, text)
	return cmp.Or(err, table.Flush())
}
