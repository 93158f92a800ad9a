package layout

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const clientInternal = "pillarbox/objstore/client/internal/"

// clientShared lists the packages that the client's components may import. All other packages
// below clientInternal are components, which see each other only through their own interfaces.
var clientShared = []string{clientInternal + "lease", clientInternal + "routing"}

// The rule covers tests too, so each component is tested without a Client or an OSD.
func TestClientComponentsAreIndependent(t *testing.T) {
	const format = `{{.ImportPath}} {{join .Deps " "}} {{join .TestImports " "}} {{join .XTestImports " "}}`
	out, err := exec.Command("go", "list", "-f", format, clientInternal+"...").Output()
	if err != nil || !strings.Contains(string(out), clientInternal+"session ") {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		pkg := fields[0]
		for _, dep := range fields[1:] {
			allowed := dep == pkg || slices.Contains(clientShared, dep) && !slices.Contains(clientShared, pkg)
			if !allowed && (within(dep, "pillarbox/objstore/client") || within(dep, "pillarbox/osd")) {
				t.Errorf("%s must not depend on %s; declare an interface, and connect it in package client", pkg, dep)
			}
		}
	}
}

func TestClientComponentsTakeLeasesAsArguments(t *testing.T) {
	banned := regexp.MustCompile(`\b(objstore\.(LeaseOf|WithLease|SplitsOf|WithSplits)|context\.WithValue|ctx\.Value)\(`)
	for path, text := range sources(t, "objstore/client/internal/*/*.go") {
		if found := banned.FindString(text); found != "" {
			t.Errorf("%s contains %q; pass the value as an argument", path, found)
		}
	}
}
