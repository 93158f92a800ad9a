package health

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pillarbox/mon"
	"pillarbox/objstore"
)

var updateReference = flag.Bool("update", false, "rewrite docs/reference/health.md")

const referenceIntro = "# Health codes\n\n" +
	"<!-- Generated from internal/health/codes.go by `make docs`. Do not edit. -->\n\n" +
	"`pillarbox health detail /mail` lists the active codes of a store and its mount, with their causes and the advice below.\n" +
	"Without the path, it checks a cluster and this host's external pools; with `--data DIR`, a log shipper. It exits with 1 unless\n" +
	"health is `HEALTH_OK`. The codes are warnings, unless marked as errors.\n"

func healthReference() string {
	page := referenceIntro
	for _, s := range codes {
		page += "\n## " + s.title + "\n"
		if s.intro != "" {
			page += "\n" + s.intro + "\n"
		}
		for _, e := range s.entries {
			page += "\n### " + string(e.code) + "\n\n"
			if e.severity == mon.HealthErr {
				page += "Error. "
			}
			page += e.advice + "\n"
			if e.singleNode != "" {
				page += "\n**Single node:** " + e.singleNode + "\n"
			}
		}
	}
	return page
}

func TestHealthReference(t *testing.T) {
	const path = "../../docs/reference/health.md"
	want := healthReference()
	if *updateReference {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/reference/health.md is stale; run 'make docs'")
	}
}

func allEntries() (all []entry) {
	for _, s := range codes {
		all = append(all, s.entries...)
	}
	return all
}

// codesIn returns the string literals that have the form of a code in the Go files below paths, apart from the table.
func codesIn(t *testing.T, paths ...string) (found []objstore.HealthCode) {
	t.Helper()
	args := []string{"-rhoE", "--include=*.go", "--exclude=*_test.go", "--exclude=codes.go", `"[A-Z]+_[A-Z_]+"`}
	out, err := exec.Command("grep", append(args, paths...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	for literal := range strings.FieldsSeq(string(out)) {
		if !strings.HasPrefix(literal, `"HEALTH_`) {
			found = append(found, objstore.HealthCode(strings.Trim(literal, `"`)))
		}
	}
	return found
}

// The exported mon.HealthCheck has its code as a string, so the compiler cannot find a misspelt one.
func TestTableMatchesSource(t *testing.T) {
	byHosts := codesIn(t, "../../objstore/problem.go", "health.go")
	raised := append(codesIn(t, "../../mon", "."), byHosts...)
	compared := codesIn(t, "../../cmd/internal/admin", "../../cmd/internal/dashboard", "../../cmd/internal/doctor/store.go", "../../cmd/internal/setup")
	for _, code := range slices.Concat(raised, compared) {
		if lookup(code).code != code {
			t.Errorf("the table lacks %s", code)
		}
	}
	seen := map[objstore.HealthCode]bool{}
	for _, e := range allEntries() {
		switch {
		case seen[e.code]:
			t.Errorf("the table has %s twice", e.code)
		case !slices.Contains(raised, e.code):
			t.Errorf("nothing raises %s", e.code)
		case e.severity != mon.HealthWarn && e.severity != mon.HealthErr:
			t.Errorf("%s has the severity %q", e.code, e.severity)
		case e.summary == "" && slices.Contains(byHosts, e.code):
			t.Errorf("Raise needs a summary for %s", e.code)
		}
		seen[e.code] = true
	}
}
