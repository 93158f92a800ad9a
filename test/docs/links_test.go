// Package docs checks the links and charts in the Markdown files, and the manual pages that other files name.
package docs

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/russross/blackfriday/v2"
)

var (
	// pagePath matches the path of a manual page, with any anchor, in a comment, message or test.
	pagePath = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b(#[\w-]+)?`)
	// notInAnchor matches the characters that GitHub drops from a heading's anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
	// sourceTypes are the extensions of the files that may name a page.
	sourceTypes = []string{".go", ".yml", ".yaml", ".service", ".timer", ".sh", ".toml", ".conf", ".cf"}
)

// page holds the anchors and link destinations of a Markdown file.
type page struct {
	anchors, links []string
}

func parsePage(text []byte) page {
	var p page
	var heading strings.Builder
	repeats := map[string]int{}
	parser := blackfriday.New(blackfriday.WithExtensions(blackfriday.Tables | blackfriday.FencedCode | blackfriday.NoIntraEmphasis))
	parser.Parse(text).Walk(func(n *blackfriday.Node, entering bool) blackfriday.WalkStatus {
		switch {
		case n.Type == blackfriday.Heading && entering:
			heading.Reset()
		case n.Type == blackfriday.Heading:
			base := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading.String()), ""), " ", "-")
			anchor := base
			if repeats[base] > 0 {
				anchor = fmt.Sprintf("%s-%d", base, repeats[base])
			}
			repeats[base]++
			p.anchors = append(p.anchors, anchor)
		case entering && (n.Type == blackfriday.Link || n.Type == blackfriday.Image):
			p.links = append(p.links, string(n.Destination))
		default:
			heading.Write(n.Literal)
		}
		return blackfriday.GoToNext
	})
	return p
}

// resolves reports whether a link in the file from is external, or leads to an existing file and heading.
func resolves(root fs.FS, pages map[string]page, from, link string) bool {
	u, err := url.Parse(link)
	if err != nil || u.IsAbs() {
		return err == nil
	}
	target := from
	if u.Path != "" {
		target = path.Join(path.Dir(from), u.Path)
	}
	if p, isPage := pages[target]; isPage && u.Fragment != "" {
		return slices.Contains(p.anchors, u.Fragment)
	}
	_, err = fs.Stat(root, target)
	return err == nil
}

// brokenReferences returns each link and page path below root that leads nowhere, as "FILE: REFERENCE".
func brokenReferences(t *testing.T, root fs.FS) []string {
	t.Helper()
	var broken []string
	pages := map[string]page{}
	named := map[string][]string{} // by source file
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			// Skip downloads, build output, and the made-up paths in this package.
			if slices.Contains([]string{".git", ".cache", "bin", "dist", "test/docs"}, name) {
				return fs.SkipDir
			}
			return nil
		}
		isPage := path.Ext(name) == ".md"
		if !isPage && name != "Makefile" && !slices.Contains(sourceTypes, path.Ext(name)) {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if isPage {
			pages[name] = parsePage(text)
			return err
		}
		named[name] = pagePath.FindAllString(string(text), -1)
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d Markdown files: %v", len(pages), err)
	}
	for name, p := range pages {
		for _, link := range p.links {
			if !resolves(root, pages, name, link) {
				broken = append(broken, name+": "+link)
			}
		}
	}
	for name, paths := range named {
		for _, p := range paths {
			if !resolves(root, pages, ".", p) {
				broken = append(broken, name+": "+p)
			}
		}
	}
	slices.Sort(broken)
	return broken
}

func TestReferencesResolve(t *testing.T) {
	for _, reference := range brokenReferences(t, os.DirFS("../..")) {
		t.Errorf("broken reference in %s", reference)
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	manual := os.DirFS("../../docs")
	index, err := fs.ReadFile(manual, "README.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := fs.Glob(manual, "*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	links := parsePage(index).links
	for _, name := range pages {
		if path.Dir(name) != "design" && !slices.Contains(links, name) {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	got := brokenReferences(t, fstest.MapFS{
		"README.md": {Data: []byte("[a](docs/a.md#pool_full-and-df) [b](docs/a.md#again-1) [c](https://example.org/x.md)\n" +
			"[d](docs/gone.md) ![e](gone.png) `[f](code.md)`\n\n| A | B |\n|---|---|\n| [g](docs/a.md#comment) | |\n")},
		"docs/a.md": {Data: []byte("# POOL_FULL, and `df`\n\n## Again\n\n## Again\n\n```\n# comment\n```\n\n[h](../README.md) [i](#gone)\n")},
		"main.go":   {Data: []byte("// See docs/a.md, docs/a.md#again, docs/a.md#gone and docs/design/gone.md.\n")},
	})
	want := []string{
		"README.md: docs/a.md#comment", "README.md: docs/gone.md", "README.md: gone.png",
		"docs/a.md: #gone", "main.go: docs/a.md#gone", "main.go: docs/design/gone.md",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
