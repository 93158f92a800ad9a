package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/moncmd"
	"pillarbox/internal/monop"
	"pillarbox/internal/plural"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func balancerCommand() *cli.Command {
	sub := func(op monop.Op[moncmd.None, *mon.BalancerStatus], usage string) *cli.Command {
		return &cli.Command{Name: lastWord(op.Name), Usage: usage, Flags: adminFlags(), Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			st, err := askCluster(c, op, moncmd.None{})
			if err != nil {
				return err
			}
			return show(c, st, func(w io.Writer) error { return writeBalancer(w, st) })
		}}
	}
	return &cli.Command{Name: "balancer", Usage: "even out data and metadata leaders across OSDs", Subcommands: []*cli.Command{
		onStore(sub(monop.BalancerStatus, "show what the balancer is doing and how evenly each pool is placed")),
		sub(monop.BalancerOn, "turn the balancer on (the default) and start without delay"),
		sub(monop.BalancerOff, "stop balancing after the current step; split placement groups are still placed"),
	}}
}

func writeBalancer(w io.Writer, st *mon.BalancerStatus) error {
	mode, state := "off", string(st.State)
	if st.Active {
		mode = "on"
	}
	if st.Reason != "" {
		state += ": " + st.Reason
	}
	var text strings.Builder
	fmt.Fprintf(&text, "balancer\t%s\nstate\t%s\n", mode, state)
	if s := st.LastStep; s != nil {
		fmt.Fprintf(&text, "last step\t%s, epoch %d: %v\n", s.Time.Local().Format(time.DateTime), s.Epoch, s.Step)
	}
	text.WriteString("\nPOOL\tPGS\tTARGET\tPLACED\tRECOMMENDED\tUPMAPS\tUSABLE\n")
	for _, p := range st.Pools {
		fmt.Fprintf(&text, "%s\t%d\t%d\t%d\t%d\t%d\t%.0f%%\n", p.Name, p.PGs, p.TargetPGs, p.PlacedPGs, p.RecommendedPGs, p.Upmaps, 100*p.Usable)
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, text.String()); err != nil {
		return err
	}
	return tw.Flush()
}

// growthProgress returns a line for each pool whose groups are being split or placed.
func growthProgress(pools []objstore.Pool) (lines []string) {
	for _, p := range pools {
		if target := max(p.PGs, p.TargetPGs); p.Placed() < target {
			lines = append(lines, fmt.Sprintf("pool %s: %s %s, %s placed", p.Name, plural.Of(p.PGs, target, "placement group", "placement groups"), plural.Word(p.PGs, "exists", "exist"), plural.Count(p.Placed(), "is", "are")))
		}
	}
	return lines
}
