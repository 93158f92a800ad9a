package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/node"
	"pillarbox/internal/plural"
	"pillarbox/internal/terminal"
	"pillarbox/objstore/fault"
)

func convertCommand() *cli.Command {
	return &cli.Command{
		Name: "convert", Usage: "compress the mail that was stored before compression was turned on",
		Description: "Mail can be read and delivered during the conversion. To resume after an interruption, run the command " +
			"again. Encrypted accounts need --key-file; a running single-node store already has it.",
		Flags: append(reportFlags(), keyFileFlag(), poolFlag(), &cli.IntFlag{Name: "workers", Value: 4, Usage: "rewrite `N` files in parallel"}),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			req := adminapi.ConvertRequest{Workers: c.Int("workers")}
			if err := node.CheckWorkers(req.Workers); err != nil {
				return err
			}
			rep, err := convertStore(c, req)
			if rep != nil {
				err = errors.Join(err, show(c, rep, func(w io.Writer) error { return writeConverted(w, rep) }))
			}
			if err == nil && rep.Errors > 0 {
				err = failure(exitFailure, "%s not converted", plural.Count(rep.Errors, "body could not be read and was", "bodies could not be read and were"))
			}
			return err
		},
	}
}

func convertStore(c *cli.Context, req adminapi.ConvertRequest) (*adminapi.ConvertReport, error) {
	bar := newBar(string(adminapi.Rewriting))
	defer bar.close()
	progress := func(p adminapi.ConvertProgress) { bar.show(string(p.Phase), p.Done, p.Total) }
	if data := c.String("data"); data != "" {
		var last adminapi.ConvertLine
		err := adminapi.Convert.Follow(c.Context, adminapi.Store(data), req, func(l adminapi.ConvertLine) bool {
			last = l
			progress(l.Progress)
			return l.Done
		})
		if !errors.Is(err, fault.NotRunning) {
			return last.Report, cmp.Or(err, last.Err())
		}
	}
	return withStore(c, func(s *node.Store) (*adminapi.ConvertReport, error) { return s.Convert(c.Context, req, progress) })
}

func writeConverted(w io.Writer, rep *adminapi.ConvertReport) error {
	var text strings.Builder
	for _, f := range rep.Failed {
		fmt.Fprintf(&text, "%s: %s\n", terminal.Quote(f.Path), terminal.Escape(f.Error))
	}
	fmt.Fprintf(&text, "chunks rewritten: %d (%s)\n", rep.Chunks, humanize.IBytes(uint64(rep.Bytes)))
	if rep.Complete {
		text.WriteString("the conversion is complete\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}
