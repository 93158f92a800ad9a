package deploy

import (
	"os"
	"slices"
	"strings"

	"github.com/russross/blackfriday/v2"
)

const settingsFile = "/etc/pillarbox/pillarbox.toml"

// codeBlock is an example in a manual page.
type codeBlock struct{ heading, text string }

// guide is a manual page that a test follows on a host.
type guide struct {
	page   string
	host   *host
	unused []codeBlock
}

func (h *host) openGuide(page string) *guide {
	defer lockManual(h.t)()
	text, err := os.ReadFile(manualDir + page)
	must(h.t, err)
	g := &guide{page: page, host: h}
	var heading string
	parser := blackfriday.New(blackfriday.WithExtensions(blackfriday.Tables | blackfriday.FencedCode))
	for n := parser.Parse(text).FirstChild; n != nil; n = n.Next {
		switch n.Type {
		case blackfriday.Heading:
			heading = string(n.FirstChild.Literal)
		case blackfriday.CodeBlock:
			if string(n.Info) != "console" { // a walkthrough runs those
				g.unused = append(g.unused, codeBlock{heading, string(n.Literal)})
			}
		}
	}
	return g
}

// take returns the next example of a section. Replacements are pairs of a placeholder and its value.
func (g *guide) take(heading string, replacements ...string) string {
	t := g.host.t
	t.Helper()
	i := slices.IndexFunc(g.unused, func(b codeBlock) bool { return b.heading == heading })
	if i < 0 {
		t.Fatalf("%s has no further example in the section %q", g.page, heading)
	}
	text := g.unused[i].text
	g.unused = slices.Delete(g.unused, i, i+1)
	return strings.NewReplacer(append(replacements, "KEYS", "/etc/pillarbox/mail.keys")...).Replace(text)
}

// run executes the next example of a section. Each of its commands must succeed.
func (g *guide) run(heading string, replacements ...string) string {
	g.host.t.Helper()
	return g.host.run(g.take(heading, replacements...))
}

// output returns the next example of a section, which shows what a command prints.
func (g *guide) output(heading string) string {
	g.host.t.Helper()
	return strings.TrimSpace(g.take(heading))
}

// requireAllUsed fails if the page has an example that the test has not taken.
func (g *guide) requireAllUsed() {
	g.host.t.Helper()
	for _, b := range g.unused {
		g.host.t.Errorf("no test runs this example of %s, section %q:\n%s", g.page, b.heading, b.text)
	}
}

// setTable puts a table into the settings file, in place of any with the same name.
func (h *host) setTable(table string) {
	h.t.Helper()
	old, err := os.ReadFile(h.path(settingsFile))
	must(h.t, err)
	header, _, _ := strings.Cut(table, "\n")
	var kept strings.Builder
	replaced := false
	for line := range strings.Lines(string(old)) {
		if strings.HasPrefix(line, "[") {
			replaced = strings.TrimSpace(line) == header
		}
		if !replaced {
			kept.WriteString(line)
		}
	}
	h.write(settingsFile, kept.String()+"\n"+table+"\n")
}
