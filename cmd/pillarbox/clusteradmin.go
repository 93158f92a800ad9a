package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/monitoring/health"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func adminFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{confFlag(), formatFlag()}, more...)
}

func forceFlag() cli.Flag {
	return &cli.BoolFlag{Name: "force", Usage: "proceed even if data may be lost or mail may become unavailable"}
}

func osdAdminCommands() []*cli.Command {
	return []*cli.Command{
		statusReport("tree", "show racks, hosts and OSDs", withAdmin, writeTree),
		statusReport("df", "show the disk usage of each OSD", withAdmin, writeOSDDF),
		okToStopCommand(),
		changeCommand(monapi.OSDIn, "mark OSDs in, so that they receive data", "OSD..."),
		changeCommand(monapi.OSDOut, "mark OSDs out and move their data to other OSDs", "OSD...", forceFlag()),
		changeCommand(monapi.OSDDown, "mark OSDs down; a running OSD comes up again", "OSD..."),
		changeCommand(monapi.OSDReweight, "scale an OSD's share of the data by a factor from 0 to 1", "OSD FACTOR", forceFlag()),
		changeCommand(monapi.SetNearFullRatio, "set the disk usage that raises OSD_NEARFULL (default: 0.85)", "RATIO"),
		changeCommand(monapi.SetBackfillFullRatio, "set the disk usage at which recovery skips an OSD (default: 0.90)", "RATIO"),
		changeCommand(monapi.SetFullRatio, "set the disk usage at which an OSD rejects new data (default: 0.95)", "RATIO"),
		backgroundRatioCommand(),
		changeCommand(monapi.OSDRemove, "remove an OSD that is down and out, and revoke its credentials", "OSD", forceFlag()),
		{Name: "crush", Usage: "change the location, weight or device class of an OSD", Subcommands: []*cli.Command{
			changeCommand(monapi.OSDSetWeight, "set an OSD's weight", "OSD WEIGHT", forceFlag()),
			changeCommand(monapi.OSDMove, "move an OSD to host=NAME, rack=NAME or both", "OSD LOCATION...", forceFlag()),
			changeCommand(monapi.OSDSetClass, "set the device class of OSDs: ssd or hdd", "CLASS OSD...", forceFlag()),
			changeCommand(monapi.OSDRemoveClass, "remove the device class of OSDs", "OSD...", forceFlag()),
		}},
	}
}

func clusterCommands() []*cli.Command {
	return []*cli.Command{
		changeCommand(monapi.SetFlag, "set a cluster flag: noout, nodown, noscrub, norecover, norebalance, shipped or manual-failover", "FLAG"),
		changeCommand(monapi.UnsetFlag, "clear a cluster flag", "FLAG"),
		poolCommand(),
		balancerCommand(),
		tokenCommand(), authCommand(), clientCommand(), auditCommand(),
		onStore(&cli.Command{
			Name: "health", Usage: "show the health of the store; exit with 1 unless it is HEALTH_OK", ArgsUsage: "[detail]",
			Description: "Prints HEALTH_OK, HEALTH_WARN or HEALTH_ERR, and a code for each problem. With 'detail', it also names " +
				"the affected daemons or files, and prints the remedy for each code.",
			Flags: reportFlags(), Action: runHealth,
		}),
	}
}

// statusReport is a subcommand that prints a view of the status. open is withAdmin or withCluster.
func statusReport(name, usage string, open func(*cli.Context, func(*admin.Store) error) error, text func(io.Writer, *monapi.Status) error) *cli.Command {
	return onStore(&cli.Command{Name: name, Usage: usage, Flags: adminFlags(), Action: noOperands(func(c *cli.Context) error {
		return open(c, func(s *admin.Store) error {
			st, err := s.Status(c.Context)
			if err != nil {
				return err
			}
			return show(c, st, func(w io.Writer) error { return text(w, st) })
		})
	})})
}

func runHealth(c *cli.Context) error {
	detail := c.Args().First() == "detail"
	if c.NArg() > 1 || c.NArg() == 1 && !detail {
		return usageError("pillarbox health accepts only the optional argument 'detail' and the path of a mount point, such as /mail or ./mail")
	}
	var st *monapi.Status
	err := withAdmin(c, func(s *admin.Store) (err error) {
		if st, err = s.Health(c.Context); err != nil || !detail {
			return err
		}
		if err := s.Explain(c.Context, st); err != nil {
			return warn(c.App.ErrWriter, "cannot look up the paths of damaged files: "+terminal.OneLine(err))
		}
		return nil
	})
	if err == nil {
		var text strings.Builder
		writeHealth(&text, st, detail)
		err = showText(c, st, text.String())
	}
	if err == nil && st.Health != monapi.HealthOK {
		return failure(exitFailure, "%s", st.Health)
	}
	return err
}

func summaryOf(ch monapi.HealthCheck) string {
	if ch.Planned {
		return ch.Summary + " (planned)"
	}
	return ch.Summary
}

func writeHealth(w *strings.Builder, st *monapi.Status, detail bool) {
	fmt.Fprintln(w, st.Health)
	for _, ch := range st.Checks {
		fmt.Fprintf(w, "%s %s: %s\n", strings.TrimPrefix(ch.Severity, "HEALTH_"), ch.Code, summaryOf(ch))
		if !detail {
			continue
		}
		lines := ch.Detail
		if remedy := health.Remedy(ch.Code, len(st.OSDs) == 1 && st.OSDs[0].UUID == ""); remedy != "" && !ch.Planned {
			lines = append(slices.Clone(lines), "What to do: "+remedy)
		}
		for _, line := range lines {
			fmt.Fprintf(w, "    %s\n", line)
		}
	}
	if !detail {
		return
	}
	for _, o := range st.OSDs {
		if o.Report == nil {
			continue
		}
		for _, line := range o.Report.Replaced {
			fmt.Fprintf(w, "INFO the last scrub replaced replicas: %s\n", line)
		}
	}
	writeDropped(w, st)
}

// writeDropped says what came to OSDs' ports since they were started and was not
// for them. It makes nothing unhealthy: anybody in the network can bring it about.
func writeDropped(w *strings.Builder, st *monapi.Status) {
	for _, o := range st.OSDs {
		if o.Report == nil {
			continue
		}
		for _, reason := range slices.Sorted(maps.Keys(o.Report.Dropped)) {
			if n := o.Report.Dropped[reason]; n > 0 {
				fmt.Fprintf(w, "INFO osd.%d dropped incoming traffic: count %d, reason %s\n", o.ID, n, reason)
			}
		}
	}
}

func upDown(o monapi.OSDStatus) string {
	s := "down"
	if o.Up {
		s = "up"
	}
	if o.HeldDown != "" {
		s += " (" + string(o.HeldDown) + ")"
	}
	if o.Witness {
		s = "witness, " + s
	}
	if o.In {
		return s + ", in"
	}
	return s + ", out"
}

func reweight(o objstore.OSDInfo) float64 {
	switch {
	case !o.In:
		return 0
	case o.Reweight == 0:
		return 1
	}
	return o.Reweight
}

func writeTree(w io.Writer, st *monapi.Status) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "ID\tWEIGHT\tNAME\tSTATUS\tREWEIGHT\tCLASS")
	osds := slices.Clone(st.OSDs)
	slices.SortStableFunc(osds, func(a, b monapi.OSDStatus) int {
		return strings.Compare(a.Rack+"\x00"+a.Host, b.Rack+"\x00"+b.Host)
	})
	weight := func(match func(monapi.OSDStatus) bool) (sum float64) {
		for _, o := range osds {
			if match(o) {
				sum += o.Weight
			}
		}
		return sum
	}
	fmt.Fprintf(tw, "\t%.5f\troot default\t\t\t\n", weight(func(monapi.OSDStatus) bool { return true }))
	rack, host := "\x00", "\x00"
	for _, o := range osds {
		indent := "  "
		if o.Rack != rack {
			rack, host = o.Rack, "\x00"
			if rack != "" {
				fmt.Fprintf(tw, "\t%.5f\t  rack %s\t\t\t\n", weight(func(p monapi.OSDStatus) bool { return p.Rack == rack }), rack)
			}
		}
		if rack != "" {
			indent = "    "
		}
		if o.Host != host {
			host = o.Host
			fmt.Fprintf(tw, "\t%.5f\t%shost %s\t\t\t\n", weight(func(p monapi.OSDStatus) bool { return p.Rack == rack && p.Host == host }), indent, host)
		}
		fmt.Fprintf(tw, "%d\t%.5f\t%s  osd.%d\t%s\t%.5f\t%s\n", o.ID, o.Weight, indent, o.ID, upDown(o), reweight(o.OSDInfo), cmp.Or(o.Class, "-"))
	}
	return tw.Flush()
}

func writeOSDDF(w io.Writer, st *monapi.Status) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(tw, "%s\n", "ID\tWEIGHT\tREWEIGHT\tSIZE\tFREE\tUSE %\tPGS\tLEADS\tSTATUS\tCLASS\tHOST\t")
	for _, o := range st.OSDs {
		r := o.Report
		if r == nil {
			r = &monapi.Report{}
		}
		use := 0.0
		if r.Total > 0 {
			use = 100 * (1 - float64(r.Free)/float64(r.Total))
		}
		fmt.Fprintf(tw, "%d\t%.5f\t%.5f\t%s\t%s\t%.1f\t%d\t%d\t%s\t%s\t%s\t\n", o.ID, o.Weight, reweight(o.OSDInfo), humanize.IBytes(r.Total), humanize.IBytes(r.Free),
			use, r.Groups, r.Leads, upDown(o), cmp.Or(o.Class, "-"), terminal.Quote(cmp.Or(o.Host, "-")))
	}
	return tw.Flush()
}

func writeMons(w io.Writer, st *monapi.Status) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NAME\tADDRESS")
	for _, m := range st.Mons {
		fmt.Fprintf(tw, "%s\t%s\n", m.Name, m.Addr)
	}
	return tw.Flush()
}
