package main

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/summary"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func dfCommand() *cli.Command {
	return &cli.Command{
		Name:      "df",
		Usage:     "show the space usage of a cluster, a running single-node store or a mount, and when it will be full",
		ArgsUsage: "[MOUNTPOINT]",
		Flags:     reportFlags(),
		Action:    func(c *cli.Context) error { return byStoreKind(c, storeDF, clusterDF) },
	}
}

func storeDF(c *cli.Context, sel admin.Selector) error {
	st, err := processStatus(c, sel)
	if err != nil {
		return err
	}
	df := struct {
		*adminapi.StatusReport
		Forecast summary.Forecast `json:"forecast"`
	}{st, forecastOf(c, sel)}
	return show(c, df, func(w io.Writer) error { return cmp.Or(writeSpace(w, st), writeForecast(w, df.Forecast)) })
}

func writeSpace(w io.Writer, st *adminapi.StatusReport) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	percent := 0.0
	if st.Bytes.Total > 0 {
		percent = 100 * float64(st.Bytes.Used) / float64(st.Bytes.Total)
	}
	fmt.Fprintln(tw, "SIZE\tUSED\tAVAIL\tUSE%\tMOUNTED ON\tTRASH")
	fmt.Fprintf(tw, "%s\t%s\t%s\t%.0f%%\t%s\t%s\n\n", humanize.IBytes(st.Bytes.Total), humanize.IBytes(st.Bytes.Used),
		humanize.IBytes(st.Bytes.Avail), percent, terminal.Quote(st.Mountpoint), sizeIfKnown(st.Bytes.Trash))
	fmt.Fprintln(tw, "POOL\tKIND\tREPLICAS\tMINIMUM\tGROUPS\t"+usageHeader)
	singleNode := &objstore.Map{Pools: st.Pools}
	for _, p := range st.Pools {
		groups := "-"
		if p.PGs > 0 {
			groups = fmt.Sprint(p.PGs)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%d\t%s\t%s\n", p.Name, p.Kind, redundancy(singleNode, &p), p.MinSize, groups, usageColumns(st.PoolUsage[p.Name]))
	}
	if len(st.Outside) > 0 {
		fmt.Fprintln(tw, "\nOUTSIDE\tREQUESTS\tFAILED\tTHROTTLED\tSENT\tRECEIVED")
	}
	for _, p := range st.Outside {
		fmt.Fprintf(tw, "%s\t%d\t%d\t%d\t%s\t%s\n", p.Pool, p.Requests, p.Failed, p.Throttled, humanize.IBytes(p.Sent), humanize.IBytes(p.Received))
	}
	if sh := st.Shipped; sh != nil {
		fmt.Fprintf(tw, "\nWAITING\tBYTES\tLARGE BODIES\tBYTES\nfor pool %s\t%s\t%d\t%s\n", sh.Pool, humanize.IBytes(sh.Behind), sh.Bodies, humanize.IBytes(uint64(sh.BodyBytes)))
	}
	if p := st.Packed; p != nil {
		fmt.Fprintf(tw, "\nPACKED\tOBJECTS\tFILES\tBYTES\nsince the start\t%d\t%d\t%s\n", p.Packs, p.Files, humanize.IBytes(uint64(p.Bytes)))
	}
	return tw.Flush()
}

const usageHeader = "LOGICAL\tSTORED\tRATIO"

func usageColumns(u monapi.PoolUsage) string {
	ratio := "-"
	if u.Ratio != nil {
		ratio = fmt.Sprintf("%.2f", *u.Ratio)
	}
	return sizeIfKnown(u.Logical) + "\t" + sizeIfKnown(u.Stored) + "\t" + ratio
}

func sizeIfKnown(n *uint64) string {
	if n == nil {
		return "-"
	}
	return humanize.IBytes(*n)
}
