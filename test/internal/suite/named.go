package suite

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// namedTest is a line of the file Options.From.
type namedTest struct {
	dir  string // such as ./test/e2e
	name string
}

func (n namedTest) importPath() string { return path.Join("pillarbox", n.dir) }

// readNamed reads the file Options.From, if there is one.
func readNamed(file string) ([]namedTest, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	named, err := parseNamed(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return named, nil
}

// parseNamed reads lines with a package's directory, a test and any further text.
func parseNamed(text string) ([]namedTest, error) {
	var named []namedTest
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if len(words) < 2 {
			return nil, fmt.Errorf("the line %q names no test", words[0])
		}
		named = append(named, namedTest{dir: words[0], name: words[1]})
	}
	return named, nil
}

// keepNamed returns the named tests in their order, and then all tests of the other packages.
func keepNamed(tests []test, named []namedTest) ([]test, error) {
	var kept []test
	limited := map[string]bool{}
	for _, n := range named {
		i := slices.IndexFunc(tests, func(t test) bool { return t.pkg.path == n.importPath() && t.name == n.name })
		if i < 0 {
			return nil, fmt.Errorf("-from: %s has no test %s", n.dir, n.name)
		}
		t := tests[i]
		t.required = true
		kept = append(kept, t)
		limited[n.importPath()] = true
	}
	for _, t := range tests {
		if !limited[t.pkg.path] {
			kept = append(kept, t)
		}
	}
	return kept, nil
}
