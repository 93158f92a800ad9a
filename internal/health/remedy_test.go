package health

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"pillarbox/docs"
)

func TestEveryCodeHasRemedy(t *testing.T) {
	raised, err := exec.Command("grep", "-rhoE", "--include=*.go", "--exclude=*_test.go", `"[A-Z]+_[A-Z_]+"`, "../../mon", "../../objstore/problem.go", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for code := range strings.FieldsSeq(strings.ReplaceAll(string(raised), `"`, "")) {
		for _, singleNode := range []bool{false, true} {
			if text := Remedy(code, singleNode); text == "" && !strings.HasPrefix(code, "HEALTH_") || strings.ContainsAny(text, "[*#") || strings.Count(text, "`")%2 != 0 {
				t.Errorf("the entry of %s in docs/reference/health.md gives the remedy %q", code, text)
			}
		}
	}
	for _, m := range regexp.MustCompile(`\n### (.*)`).FindAllStringSubmatch(docs.Health, -1) {
		if !strings.Contains(string(raised), m[1]) && m[1] != "CLUSTER_UNKNOWN" { // the command line raises that
			t.Errorf("nothing raises %s", m[1])
		}
	}
	if cluster, alone := Remedy("OSD_FULL", false), Remedy("OSD_FULL", true); strings.Contains(cluster, "Enlarge") || !strings.HasPrefix(alone, "Enlarge") {
		t.Errorf("OSD_FULL has the remedies %q and %q", cluster, alone)
	}
}
