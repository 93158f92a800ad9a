package main

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/monop"
	"pillarbox/mon"
)

func okToStopCommand() *cli.Command {
	return onStore(&cli.Command{
		Name: "ok-to-stop", ArgsUsage: "OSD...", Flags: adminFlags(),
		Usage: "check that all mail stays available if these OSDs stop together; exit with 11 if not, or if that is unknown",
		Action: func(c *cli.Context) error {
			req, err := parseRequest(c, monop.OSDOKToStop, "OSD...")
			if err != nil {
				return err
			}
			v, err := askCluster(c, monop.OSDOKToStop, req)
			if err != nil {
				return err
			}
			err = showText(c, v, verdictText(&v))
			if err == nil && !v.OK {
				return failure(exitUnsafe, "it is not safe to stop %s now", osdNames(v.OSDs))
			}
			return err
		},
	})
}

func verdictText(v *mon.StopVerdict) string {
	text := ""
	if v.OK {
		text = "ok to stop " + osdNames(v.OSDs) + "\n"
	}
	for _, r := range v.Reasons {
		text += fmt.Sprintf("%s: %s\n", r.Code, r.Message)
	}
	for _, warning := range v.Warnings {
		text += "warning: " + warning + "\n"
	}
	return text
}

func osdNames(ids []int) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint("osd.", id)
	}
	return strings.Join(names, ", ")
}
