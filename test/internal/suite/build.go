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

// test is a top-level test, example or fuzz corpus.
type test struct {
	pkg, dir, binary, name string
	short                  bool
	note                   string // tells two runs of one test apart
}

func (t test) String() string { return t.pkg + " " + t.name + t.note }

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
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	out, err := output(ctx, "", "go", append([]string{"list", "-f", format}, o.Packages...)...)
	if err != nil {
		return nil, err
	}
	packages := slices.Collect(strings.Lines(out))
	tests := make([][]test, len(packages))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.NumCPU())
	for i, line := range packages {
		g.Go(func() error {
			pkg, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
			list, err := buildPackage(ctx, o, binDir, pkg, dir, race.MatchString(pkg))
			if err == nil && race.MatchString(pkg) && !o.Short {
				list, err = splitBulk(ctx, list, bulk, binDir)
			}
			tests[i] = list
			return err
		})
	}
	err = g.Wait()
	return slices.Concat(tests...), err
}

func buildPackage(ctx context.Context, o Options, binDir, pkg, dir string, race bool) (tests []test, _ error) {
	binary, err := compile(ctx, binDir, pkg, race)
	if err != nil {
		return nil, err
	}
	top, _, _ := strings.Cut(o.Run, "/")
	names, err := output(ctx, dir, binary, "-test.list", cmp.Or(top, "."))
	for name := range strings.FieldsSeq(names) {
		if !strings.HasPrefix(name, "Benchmark") {
			tests = append(tests, test{pkg: pkg, dir: dir, binary: binary, name: name, short: o.Short})
		}
	}
	return tests, err
}

// splitBulk replaces each matching test of one package with two runs: the full size
// without the race detector, and the short size with it.
func splitBulk(ctx context.Context, tests []test, bulk *regexp.Regexp, binDir string) (split []test, err error) {
	plain := ""
	for _, t := range tests {
		if bulk.MatchString(t.name) {
			if plain == "" {
				if plain, err = compile(ctx, binDir, t.pkg, false); err != nil {
					return nil, err
				}
			}
			split = append(split, test{pkg: t.pkg, dir: t.dir, binary: plain, name: t.name})
			t.short, t.note = true, " (short, race)"
		}
		split = append(split, t)
	}
	return split, nil
}

func compile(ctx context.Context, binDir, pkg string, race bool) (binary string, err error) {
	binary = filepath.Join(binDir, strings.ReplaceAll(pkg, "/", "_"))
	if race {
		binary += ".race"
	}
	binary += ".test"
	_, err = output(ctx, "", "go", "test", "-c", "-vet=off", "-ldflags=-w", fmt.Sprint("-race=", race), "-o", binary, pkg)
	return binary, err
}

func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), raceEnv)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}
