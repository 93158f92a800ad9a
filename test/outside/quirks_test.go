package outside

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/poolcheck"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/pool/pooltest"
	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// poolFile writes the settings, changed by pairs of name and value, to a new file.
func poolFile(t *testing.T, settings map[string]string, pairs ...string) string {
	t.Helper()
	settings = maps.Clone(settings)
	for i := 0; i < len(pairs); i += 2 {
		settings[pairs[i]] = pairs[i+1]
	}
	path := filepath.Join(t.TempDir(), "pool.json")
	text, err := json.Marshal(settings)
	if err := errors.Join(err, os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// conforms runs the conformance suite, or in short mode one upload and delete.
func conforms(t *testing.T, settings map[string]string) {
	t.Helper()
	location, err := poolconf.Load(poolFile(t, settings))
	if err != nil {
		t.Fatal(err)
	}
	open := func(dir string) pool.Store {
		s, err := location.Open(t.Context(), dir, layer.NewMetrics())
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s, data := open("one"), []byte("x")
	if err := errors.Join(s.Put(t.Context(), "a", data), s.Delete(t.Context(), []string{"a", "b"})); err != nil {
		t.Fatal(err)
	}
	if err := s.Get(t.Context(), "a", 0, data); !errors.Is(err, objstore.NotFound) {
		t.Errorf("after the delete: %v", err)
	}
	if !testing.Short() {
		pooltest.Run(t, s, open("one-more"))
	}
}

// refuses runs a command that must exit with 1 and print want.
func refuses(t *testing.T, want string, args ...string) {
	t.Helper()
	cmd := exec.Command(harness.Binary(t), args...)
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), want) {
		t.Errorf("pillarbox %v: exit code %d, want 1 and %q:\n%s", args, cmd.ProcessState.ExitCode(), want, out)
	}
}

// checks runs `pool check`, and compares the checks that are not OK.
func checks(t *testing.T, file, want string) {
	t.Helper()
	out, failure := exec.Command(harness.Binary(t), "pool", "check", "--format", "json", file).Output()
	var report poolcheck.Report
	if err := json.Unmarshal(out, &report); err != nil || len(report.Checks) == 0 {
		t.Fatalf("pool check: %v, %v:\n%s", failure, err, out)
	}
	var got []string
	for _, c := range report.Checks {
		if c.Status != poolcheck.OK {
			got = append(got, c.Name+" "+string(c.Status))
		}
	}
	if strings.Join(got, ", ") != want || (failure != nil) != strings.Contains(want, "failed") {
		t.Errorf("pool check: %v, want %q:\n%s", failure, want, out)
	}
}

func TestS3Quirks(t *testing.T) {
	settings, _ := provider.Pillarbox(t)
	settings["type"] = "s3"
	conforms(t, provider.WithQuirks(t, settings, provider.NeedsContentMD5))
	conforms(t, provider.WithQuirks(t, settings, provider.Google))
	refuses(t, `bucket "misspelt" does not exist`, "pool", "check", poolFile(t, settings, "bucket", "misspelt"))

	client := s3.New(s3.Options{
		BaseEndpoint: new(settings["endpoint"]), Region: settings["region"], UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(settings["access_key"], settings["secret_key"], ""),
	})
	if _, err := client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: new(settings["bucket"]), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	}); err != nil {
		t.Fatal(err)
	}
	checks(t, poolFile(t, provider.WithQuirks(t, settings, provider.NoListBucket)), "missing object failed, list failed, versioning warning, delete failed")
	if left, err := client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(settings["bucket"])}); err != nil || len(left.Contents) > 0 {
		t.Errorf("objects are left after the check: %v", err)
	}
}

func TestSwiftQuirks(t *testing.T) {
	harness.Long(t)
	settings := provider.WithQuirks(t, provider.Swift(t), provider.StaleReplica(), provider.ShortPages, provider.LostContainerLookup())
	settings["type"] = "swift"
	conforms(t, settings)
	checks(t, poolFile(t, settings), "conditional write warning")
	keys := filepath.Join(t.TempDir(), "keys")
	(&host{T: t}).run("key", "create", "--key-file", keys)
	refuses(t, `container "misspelt" does not exist`, "rebuild", "--dry-run", "--key-file", keys, "--from", poolFile(t, settings, "container", "misspelt"))
}

func TestRebuildRefusesStaleManifest(t *testing.T) {
	settings, bucket := provider.Pillarbox(t)
	h := newHost(t, "s3", settings, "--retention", "1d")
	const manifest = "meta/00000001/manifest"
	mail := map[string][]byte{}
	deliver := func(name string) []byte {
		t.Helper()
		mail[name] = message(harness.Rand(t), 3000)
		h.write(filepath.Join(h.maildir("alice"), "new", name), mail[name])
		h.shipped()
		h.node.Term()
		b, err := os.ReadFile(filepath.Join(bucket, manifest))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	serve := func(b []byte) {
		t.Helper()
		if err := h.pool.Put(t.Context(), manifest, b); err != nil {
			t.Fatal(err)
		}
	}
	objects := func() map[string]pool.Object {
		t.Helper()
		all := map[string]pool.Object{}
		if err := pool.Each(t.Context(), h.pool, func(o pool.Object) error { all[o.Name] = o; return nil }); err != nil {
			t.Fatal(err)
		}
		return all
	}
	old := deliver("first")
	h.node.Restart()
	current := deliver("second")
	serve(old)

	before, target := objects(), filepath.Join(t.TempDir(), "target")
	rebuild := func(args ...string) []string {
		return append([]string{"rebuild", "--from", h.config, "--key-file", h.access[1]}, args...)
	}
	for _, args := range [][]string{{"--dry-run"}, {"--data", target}, {"--at", "1s", "--data", target}, {"--account", "example.org/alice", "--to", target}} {
		refuses(t, "--allow-stale", rebuild(args...)...)
	}
	if _, err := os.Stat(target); !errors.Is(err, os.ErrNotExist) || !maps.Equal(objects(), before) {
		t.Errorf("a refused rebuild changed the pool or created its directory (%v)", err)
	}
	if out := h.run(rebuild("--dry-run", "--allow-stale")...); !strings.Contains(out, "readable but may be stale") {
		t.Errorf("--allow-stale: %s", out)
	}

	if err := h.pool.Delete(t.Context(), []string{manifest}); err != nil {
		t.Fatal(err)
	}
	refuses(t, "but no manifest", rebuild("--dry-run")...)

	serve(current)
	if testing.Short() {
		h.run(rebuild("--dry-run")...)
		return
	}
	h.run(rebuild("--data", target)...)
	h.node = harness.Start(t, harness.Options{Data: target, Args: h.args})
	h.holds(filepath.Join(h.maildir("alice"), "new"), mail)
}
