package health

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestEveryCodeHasRemedy(t *testing.T) {
	files, err := filepath.Glob("../../mon/*.go")
	if err != nil {
		t.Fatal(err)
	}
	source := read(t, "objstore/problem.go")
	for _, name := range files {
		if !strings.HasSuffix(name, "_test.go") {
			source += read(t, "mon/"+filepath.Base(name))
		}
	}
	codes := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)(?:"|^### )([A-Z]+_[A-Z_]+)(?:"|$)`).FindAllStringSubmatch(source+read(t, "docs/health.md"), -1) {
		if !strings.HasPrefix(m[1], "HEALTH_") {
			codes[m[1]] = true
		}
	}
	for code := range codes {
		if Remedy(code, false) == "" {
			t.Errorf("%s has no remedy in remedy.go", code)
		}
	}
	for _, table := range []map[string]string{remedies, singleNodeRemedies} {
		for code, text := range table {
			if !codes[code] || strings.Count(text, "`")%2 != 0 {
				t.Errorf("the remedy of %s has no health check, or an unpaired backquote", code)
			}
		}
	}
}
