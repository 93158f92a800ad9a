package suite

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// testPackage is one build of a package's tests.
type testPackage struct {
	path, dir string
	race      bool
	binary    string // set by compile
}

// test is a top-level test, example or fuzz corpus.
type test struct {
	pkg      *testPackage
	name     string
	short    bool
	required bool   // a skip is a failure
	note     string // tells two runs of one test apart
}

func (t test) String() string { return t.pkg.path + " " + t.name + t.note }

// build compiles the test binaries into binDir and lists their tests. Packages
// keep the order of Options.Packages.
func build(ctx context.Context, o Options, binDir string) ([]test, error) {
	race, err := regexp.Compile(cmp.Or(o.Race, "^$"))
	if err != nil {
		return nil, fmt.Errorf("-race: %w", err)
	}
	bulk, err := regexp.Compile(cmp.Or(o.Bulk, "^$"))
	if err != nil {
		return nil, fmt.Errorf("-bulk: %w", err)
	}
	named, err := readNamed(o.From)
	if err != nil {
		return nil, err
	}
	patterns := slices.Clone(o.Packages)
	for _, n := range named {
		patterns = append(patterns, n.dir)
	}
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	out, err := output(ctx, "", "go", append([]string{"list", "-f", format}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var packages []*testPackage
	for line := range strings.Lines(out) {
		path, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		packages = append(packages, &testPackage{path: path, dir: dir, race: race.MatchString(path)})
	}
	if err := compile(ctx, binDir, packages); err != nil {
		return nil, err
	}
	tests, err := list(ctx, o, packages)
	if err != nil {
		return nil, err
	}
	tests, err = keepNamed(tests, named)
	if err != nil || o.Short {
		return tests, err
	}
	return splitBulk(ctx, tests, bulk, filepath.Join(binDir, "bulk"))
}

// list returns the tests of compiled packages that the options select.
func list(ctx context.Context, o Options, packages []*testPackage) ([]test, error) {
	only, err := regexp.Compile(o.Only)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	except, err := regexp.Compile(cmp.Or(o.Except, "^$"))
	if err != nil {
		return nil, fmt.Errorf("-except: %w", err)
	}
	top, _, _ := strings.Cut(o.Run, "/")
	tests := make([][]test, len(packages))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.NumCPU())
	for i, p := range packages {
		g.Go(func() error {
			names, err := output(ctx, p.dir, p.binary, "-test.list", cmp.Or(top, "."))
			for name := range strings.FieldsSeq(names) {
				t := test{pkg: p, name: name, short: o.Short}
				if !strings.HasPrefix(name, "Benchmark") && only.MatchString(t.String()) && !except.MatchString(t.String()) {
					tests[i] = append(tests[i], t)
				}
			}
			return err
		})
	}
	err = g.Wait()
	return slices.Concat(tests...), err
}

// splitBulk replaces each matching test that uses the race detector with two runs: the
// full size without the detector, and the short size with it.
func splitBulk(ctx context.Context, tests []test, bulk *regexp.Regexp, binDir string) ([]test, error) {
	var split []test
	var plain []*testPackage
	for _, t := range tests {
		if t.pkg.race && bulk.MatchString(t.name) {
			if len(plain) == 0 || plain[len(plain)-1].path != t.pkg.path {
				plain = append(plain, &testPackage{path: t.pkg.path, dir: t.pkg.dir})
			}
			split = append(split, test{pkg: plain[len(plain)-1], name: t.name})
			t.short, t.note = true, " (short, race)"
		}
		split = append(split, t)
	}
	return split, compile(ctx, binDir, plain)
}

// compile builds the packages' test binaries. Each run of the go command takes a second to
// load the dependencies, so it gets many packages at once.
func compile(ctx context.Context, binDir string, packages []*testPackage) error {
	// One run takes only one package of each base name, because that names the binary.
	type batch struct {
		race  bool
		round int
	}
	batches := map[batch][]*testPackage{}
	for _, p := range packages {
		b := batch{race: p.race}
		for slices.ContainsFunc(batches[b], func(q *testPackage) bool { return filepath.Base(q.path) == filepath.Base(p.path) }) {
			b.round++
		}
		batches[b] = append(batches[b], p)
	}
	for b, members := range batches {
		dir := filepath.Join(binDir, fmt.Sprint("plain", b.round))
		if b.race {
			dir = filepath.Join(binDir, fmt.Sprint("race", b.round))
		}
		args := []string{"test", "-c", "-vet=off", "-ldflags=-w", fmt.Sprint("-race=", b.race), "-o", dir + "/"}
		for _, p := range members {
			p.binary = filepath.Join(dir, filepath.Base(p.path)+".test")
			args = append(args, p.path)
		}
		if _, err := output(ctx, "", "go", args...); err != nil {
			return err
		}
	}
	return nil
}

func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	// A larger heap saves the compiler CPU time. The tests keep the defaults.
	cmd.Env = append(cmd.Environ(), raceEnv, "GOGC=400", "GOMEMLIMIT=2GiB")
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}
