package docs

import (
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/russross/blackfriday/v2"
)

var update = flag.Bool("update", false, "redraw the charts in "+performancePage)

const performancePage = "docs/reference/performance.md"

// cell names a figure by the first cell of its row and the heading of its column.
type cell struct{ row, column string }

type bar struct {
	label string
	cell
}

// chart shows figures from the page's tables.
type chart struct {
	title, unit string
	bars        []bar
}

var charts = []chart{
	{"One delivery, without and with a round trip of 1 ms", "Simulated milliseconds", []bar{
		{"NFS", cell{"No delay", "NFS 4.2, one copy"}},
		{"CephFS", cell{"No delay", "CephFS, three copies"}},
		{"Pillarbox", cell{"No delay", "Pillarbox, three copies"}},
		{"NFS, 1 ms", cell{"1 ms", "NFS 4.2, one copy"}},
		{"CephFS, 1 ms", cell{"1 ms", "CephFS, three copies"}},
		{"Pillarbox, 1 ms", cell{"1 ms", "Pillarbox, three copies"}},
	}},
	{"Disk space for small mail", "Bytes per byte of mail", []bar{
		{"ext4, one copy", cell{"ext4", "Small mail"}},
		{"Pillarbox, one copy", cell{"One copy", "Small mail"}},
		{"Pillarbox, three copies", cell{"Three servers", "Small mail"}},
		{"Pillarbox, cold 4+2", cell{"Cold, 4+2 on six OSDs", "Small mail"}},
	}},
}

// tableCells returns the text of all cells in a page's tables.
func tableCells(page []byte) map[cell]string {
	cells := map[cell]string{}
	var heading, row []string
	blackfriday.New(blackfriday.WithExtensions(blackfriday.CommonExtensions)).Parse(page).Walk(func(n *blackfriday.Node, entering bool) blackfriday.WalkStatus {
		switch {
		case n.Type == blackfriday.TableCell && entering:
			row = append(row, "")
		case len(n.Literal) > 0 && len(row) > 0:
			row[len(row)-1] += string(n.Literal)
		case n.Type == blackfriday.TableRow && !entering:
			if n.Parent.Type == blackfriday.TableHead {
				heading = row
			}
			for i, text := range row {
				cells[cell{row[0], heading[i]}] = text
			}
			row = nil
		}
		return blackfriday.GoToNext
	})
	return cells
}

// chartStyle has a colour that shows on light and dark pages.
const chartStyle = `%%{init: {"xyChart": {"height": 320}, "themeVariables": {"xyChart": {"plotColorPalette": "#3b82c4"}}}}%%`

// draw returns a chart in Mermaid's language. Its bars are vertical, because a narrow page cuts off
// the labels of horizontal ones.
func (c chart) draw(t *testing.T, cells map[cell]string) string {
	var labels, figures []string
	var top float64
	for _, b := range c.bars {
		figure, _, _ := strings.Cut(cells[b.cell], " ")
		value, err := strconv.ParseFloat(figure, 64)
		if err != nil {
			t.Fatalf("the tables have no figure for %+v: %v", b.cell, err)
		}
		labels, figures, top = append(labels, strconv.Quote(b.label)), append(figures, figure), max(top, value)
	}
	return fmt.Sprintf("```mermaid\n%s\nxychart-beta\n    title %q\n    x-axis [%s]\n    y-axis %q 0 --> %g\n    bar [%s]\n```\n\n",
		chartStyle, c.title, strings.Join(labels, ", "), c.unit, math.Ceil(top), strings.Join(figures, ", "))
}

func TestCharts(t *testing.T) {
	const path = "../../" + performancePage
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := regexp.MustCompile("(```mermaid\n[^`]*xychart[^`]*```\n\n)+").FindIndex(page)
	if at == nil {
		t.Fatalf("%s has no chart", performancePage)
	}
	var drawn []byte
	for _, c := range charts {
		drawn = append(drawn, c.draw(t, tableCells(page))...)
	}
	if want := slices.Concat(page[:at[0]], drawn, page[at[1]:]); *update {
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(page, want) {
		t.Errorf("the charts in %s differ from its tables; run make docs", performancePage)
	}
}
