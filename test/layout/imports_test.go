// Package layout checks the structure that ARCHITECTURE.md describes.
package layout

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// layers lists the packages from the bottom up. A package may import only from
// its own line and the lines before it. An entry covers the packages below it,
// unless a longer entry does.
var layers = [][]string{
	{"objstore", "guard", "mon/pki", "mon/monapi", "mon/balance", "mon/healthcode", "fusefs/caller", "internal", "docs"},
	{"objstore/client", "objstore/seal", "objstore/pool", "objstore/s3", "objstore/ship", "objstore/keep", "objstore/pack", "objstore/tier", "objstore/internal/upload", "internal/core/simpool", "internal/core/bodycopy"},
	{"osd", "mon", "cachefs", "internal/core/filecopy", "fusefs/fence"},
	{"osd/osdrpc", "mon/monrpc", "mon/member", "fusefs"},
	{"cachefs/stack"},
	{
		"cachefs/mailstore", "internal/ops/accountkeys", "internal/monitoring/alert", "internal/daemon/detector", "internal/mailserver/doveadm", "internal/frontend/gateway", "internal/ops/giveup", "internal/monitoring/health", "internal/monitoring/healthlog", "internal/frontend/image",
		"internal/migrate/mailimport", "internal/migrate/migration", "internal/ops/monrebuild", "internal/host/mountpoint", "internal/ops/poolmove", "internal/mailrestore", "internal/migrate/mailexport", "internal/mailserver/uidskip",
	},
	{"internal/ops/adminapi", "internal/host/datadir", "internal/ops/failover", "internal/monitoring/metrics", "internal/host/service", "internal/offsite", "cmd/internal",
		"internal/ops/account", "internal/ops/accountlist", "internal/ops/lostmail"},
	{"cmd/internal/node", "internal/daemon", "internal/ops/erase"},
	{"cmd/internal/admin", "cmd/internal/bench", "cmd/internal/dashboard", "cmd/internal/doctor", "cmd/internal/setup", "cmd/internal/verify", "internal/sim"},
	{"cmd/pillarbox"},
	{"test"},
}

// forbidden lists, for a package and those below it, imports that the layers alone would allow.
var forbidden = map[string][]string{
	"osd":                            {"mon/member", "cachefs", "fusefs", "objstore/s3"},
	"mon":                            {"osd", "cachefs", "fusefs", "objstore/client", "objstore/s3"},
	"fusefs":                         {"osd", "mon", "objstore/client"},
	"cachefs":                        {"fusefs", "github.com/hanwen/go-fuse/v2"},
	"internal":                       {"github.com/urfave/cli/v2"},
	"internal/core":                  {"github.com/hanwen/go-fuse/v2"},
	"fusefs/fence":                   {"github.com/hanwen/go-fuse/v2"},
	"fusefs/caller":                  {"github.com/hanwen/go-fuse/v2"},
	"cmd/internal":                   {"github.com/urfave/cli/v2"},
	"cmd/pillarbox":                  {"osd/osdrpc", "mon/monrpc", "objstore/ship", "objstore/keep", "net/http"},
	"mon/internal/status":            {"go.etcd.io", "mon/internal/db"},
	"mon/internal/failure":           {"go.etcd.io", "mon/internal/db"},
	"mon/internal":                   {"go.etcd.io/etcd/server"},
	"internal/mailrestore/mailmerge": {"internal/mailrestore", "cachefs", "golang.org/x/sys"},
	"internal/mailrestore/merge":     {"internal/mailrestore/trash", "internal/mailrestore/snapshot"},

	"cmd/internal/node": {"internal/daemon"},

	"objstore/s3/objects": {"objstore/s3/internal/swift"},
}

// exempt names the one package to which an entry of forbidden does not apply.
var exempt = map[string]string{"mon/internal": "mon/internal/etcddb"}

func within(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

func layerOf(t *testing.T, pkg string) (layer int) {
	longest := ""
	for i, dirs := range layers {
		for _, dir := range dirs {
			if within(pkg, dir) && len(dir) > len(longest) {
				layer, longest = i, dir
			}
		}
	}
	if longest == "" {
		t.Errorf("%s belongs to no layer", pkg)
	}
	return layer
}

func TestImportsPointDownwards(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "pillarbox/...").Output()
	if err != nil || !strings.Contains(string(out), "pillarbox/cmd/pillarbox ") {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		pkg := strings.TrimPrefix(fields[0], "pillarbox/")
		for _, path := range fields[1:] {
			imported, ours := strings.CutPrefix(path, "pillarbox/")
			if ours && layerOf(t, imported) > layerOf(t, pkg) {
				t.Errorf("%s imports %s, which is in a higher layer", pkg, imported)
			}
			for dir, list := range forbidden {
				if within(pkg, dir) && pkg != exempt[dir] && slices.ContainsFunc(list, func(f string) bool { return within(imported, f) }) {
					t.Errorf("%s must not import %s", pkg, imported)
				}
			}
			if strings.HasPrefix(path, "github.com/dgraph-io/badger/") && pkg != "osd/internal/kvdb" {
				t.Errorf("%s imports Badger, which hides damage; use osd/internal/kvdb", pkg)
			}
			if imported == "osd/internal/kvdb" && pkg != "osd/engine" {
				t.Errorf("%s imports the OSD's database; use osd/engine", pkg)
			}
			if domain, _, _ := strings.Cut(path, "/"); pkg == "objstore" && (strings.Contains(domain, ".") || ours && imported != "objstore/crush") {
				t.Errorf("objstore may import only objstore/crush and the standard library, not %s", path)
			}
		}
	}
}

// core lists the packages that make up the store.
var core = []string{"cachefs", "fusefs", "guard", "mon", "objstore", "osd"}

// internal/core has exactly the packages that the store depends on. The rest of internal is built on the store.
func TestCoreFolder(t *testing.T) {
	const folder = "pillarbox/internal/core"
	list := func(args ...string) []string {
		out, err := exec.Command("go", append([]string{"list"}, args...)...).Output()
		if err != nil || len(out) == 0 {
			t.Fatalf("go list %v: %v", args, err)
		}
		return strings.Fields(string(out))
	}
	args := []string{"-deps"}
	for _, dir := range core {
		args = append(args, "pillarbox/"+dir+"/...")
	}
	needed := list(args...)
	for _, pkg := range needed {
		if within(pkg, "pillarbox/internal") && !within(pkg, folder) {
			t.Errorf("the store depends on %s; move it to internal/core, or remove the import", pkg)
		}
	}
	for _, pkg := range list("-find", folder+"/...") {
		if !slices.ContainsFunc(needed, func(dir string) bool { return within(dir, folder) && within(pkg, dir) }) {
			t.Errorf("the store does not depend on %s; move it to internal", pkg)
		}
	}
}

// The client, encryption and the caches are assembled in one place.
func TestOneAssembly(t *testing.T) {
	out, err := exec.Command("grep", "-rlE", "--include=*.go", "--exclude=*_test.go", "--exclude-dir=storetest",
		`\b(client|seal|cachefs)\.New\(|\bdiskcache\.Open\(`, "../../cmd", "../../internal", "../../cachefs", "../../fusefs").Output()
	if got := strings.Fields(string(out)); err != nil || !slices.Equal(got, []string{"../../cachefs/stack/stack.go"}) {
		t.Errorf("stores are assembled in %q (%v); use stack.Open", got, err)
	}
}

// An owner's private packages are in OWNER/internal, and features in internal/FEATURE.
func TestFeaturesAreNotFiledUnderOwners(t *testing.T) {
	for _, owner := range []string{"cachefs", "cmd", "fusefs", "mon", "objstore", "osd"} {
		if _, err := os.Stat("../../internal/" + owner); err == nil {
			t.Errorf("internal/%s exists; use %[1]s/internal or internal/FEATURE", owner)
		}
	}
	wiring := strings.Fields("admin background bench dashboard doctor node serviceuser settings setup summary supervisor verify")
	entries, err := os.ReadDir("../../cmd/internal")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !slices.Contains(wiring, e.Name()) {
			t.Errorf("cmd/internal/%s is not known as flags, output or process wiring; move it to internal", e.Name())
		}
	}
}
