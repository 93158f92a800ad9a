package deploy

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

var updateWalkthroughs = flag.Bool("update", false, "rewrite the output in the manual's console blocks")

// step is a command in a console block.
type step struct {
	heading, host, command string
	before                 string // the page from the previous step's output to this one's
	output                 string
	done, changed          bool
	fails                  bool // the page shows a refusal
}

// walkthrough is a manual page whose console blocks have lines of the form "host# command", each followed by its output.
type walkthrough struct {
	t     *testing.T
	page  string
	hosts map[string]*host
	steps []*step
	rest  string // the page after the last output
	token string // the last one that a command has printed
	time  string // replaces TIME
}

var (
	promptLine  = regexp.MustCompile(`^([a-z][a-z0-9]*)# (.+)`)
	nextToken   = regexp.MustCompile(`(?:    echo|this token:)\s+(\S+)`)
	printedTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`)
	// commitSuffix follows the version in a build from a checkout.
	commitSuffix = regexp.MustCompile(`\+[0-9a-f]{12}(\.dirty)?`)
	padding      = regexp.MustCompile(` +`)
	// progressLog and slowStep match the progress that a command, or a step of setup, prints if it takes long.
	progressLog = regexp.MustCompile(`(?m)^.* \(running for \w+\)\n`)
	slowStep    = regexp.MustCompile(`(?m)^(\[\d+/\d+\] .*\n(?:pillarbox: (?:warning|error): .*\n)?)(?:  .*\n)+`)
	// varying matches the output that differs between correct runs.
	varying = regexp.MustCompile(strings.Join([]string{
		printedTime.String(), `\d{4}-\d\d-\d\d [\d:]{8}`, `\d{8}T\d{6}Z\.\d+`, // times
		`\b(\d+m)?[\d.]+ ?(m?s|([KMGT]i)?B)\b`, `at \d+:|\d+ bytes`, // durations and sizes
		`\d+\.V\w+M\d+`, `\b[0-9a-f]{8,}(-[0-9a-f]+)*\b`, `@if\d+ +`, `\.M\d+P\d+`, `epoch \d+`, `chunk \d\S+`, // IDs
		`main\.cf:\d+`, // postconf adds settings in any order
		`namespaces: \d+`, `HEALTH_OK|HEALTH_WARN, only because data is moving`,
	}, "|"))
)

// stable removes the parts of an output that vary, including the widths of columns.
func stable(output string) string {
	return padding.ReplaceAllString(varying.ReplaceAllString(output, "*"), " ")
}

const manualDir = "../../docs/guides/"

// lockManual keeps the tests in other processes from reading or writing a page until unlock is called.
func lockManual(t *testing.T) (unlock func()) {
	dir, err := os.Open(manualDir)
	must(t, err)
	must(t, unix.Flock(int(dir.Fd()), unix.LOCK_EX))
	return func() { must(t, dir.Close()) }
}

func openWalkthrough(t *testing.T, page string, hosts map[string]*host) *walkthrough {
	t.Helper()
	defer lockManual(t)()
	w := parseWalkthrough(t, page)
	w.hosts = hosts
	return w
}

// openWalkthrough opens a page for the commands of one host.
func (h *host) openWalkthrough(page string) *walkthrough {
	h.t.Helper()
	return openWalkthrough(h.t, page, map[string]*host{h.name: h})
}

func parseWalkthrough(t *testing.T, page string) *walkthrough {
	t.Helper()
	w := &walkthrough{t: t, page: page}
	text, err := os.ReadFile(manualDir + page)
	must(t, err)
	var heading, fence string
	for line := range strings.Lines(string(text)) {
		switch prompt := promptLine.FindStringSubmatch(line); {
		case strings.HasPrefix(line, "```") && fence == "":
			fence = strings.TrimSpace(line)
		case strings.HasPrefix(line, "```"):
			fence = ""
		case strings.HasPrefix(line, "#") && fence == "":
			heading = strings.Trim(line, "# \n")
		case fence != "```console":
		case prompt != nil:
			w.steps, w.rest = append(w.steps, &step{heading: heading, host: prompt[1], command: prompt[2], before: w.rest + line}), ""
			continue
		case w.rest != "":
			t.Fatalf("%s: a console block in the section %q does not begin with a prompt", page, heading)
		default:
			w.steps[len(w.steps)-1].output += line
			continue
		}
		w.rest += line
	}
	return w
}

// section returns the steps under a heading.
func (w *walkthrough) section(heading string) []*step {
	w.t.Helper()
	steps := slices.DeleteFunc(slices.Clone(w.steps), func(s *step) bool { return s.heading != heading })
	if len(steps) == 0 {
		w.t.Fatalf("%s has no command in the section %q", w.page, heading)
	}
	return steps
}

// follow runs the commands of some sections. Each must print what the page shows.
func (w *walkthrough) follow(headings ...string) {
	w.t.Helper()
	for _, heading := range headings {
		for _, s := range w.section(heading) {
			w.run(s)
		}
	}
}

// script returns a step's command as a test runs it.
func (w *walkthrough) script(s *step) string {
	return strings.NewReplacer("TOKEN", w.token, "TIME", w.time, "pillarbox doctor", "pillarbox doctor --skip "+machineChecks).Replace(s.command)
}

func (w *walkthrough) run(s *step) {
	w.t.Helper()
	h := w.hosts[s.host]
	if h == nil {
		w.t.Fatalf("%s: the test has no host %s", w.page, s.host)
	}
	got, err := h.try(w.script(s))
	w.t.Logf("%s# %s\n%s", s.host, s.command, got)
	if (err != nil) != s.fails {
		w.t.Fatalf("%s: %s returned %v", w.page, s.command, err)
	}
	if join := nextToken.FindStringSubmatch(got); join != nil {
		w.token, got = join[1], strings.ReplaceAll(got, join[1], "TOKEN")
	}
	if got != "" {
		got = progressLog.ReplaceAllString(got+"\n", "")
		got = slowStep.ReplaceAllString(got, "$1")
		got = commitSuffix.ReplaceAllString(got, "")
	}
	got = abridge(got, s.output)
	switch s.done, s.changed = true, stable(got) != stable(s.output); {
	case *updateWalkthroughs:
		s.output = got
	case s.changed:
		w.t.Errorf("%s prints\n%s\nbut %s shows\n%s\nIf the change is intended, run `make walkthroughs`.", s.command, got, w.page, s.output)
	}
}

// finish requires that every command has run, except in the sections that other tests follow. It then saves the page.
func (w *walkthrough) finish(elsewhere ...string) {
	w.t.Helper()
	for _, s := range w.steps {
		if !s.done && !slices.Contains(elsewhere, s.heading) {
			w.t.Errorf("no test runs this command of %s: %s", w.page, s.command)
		}
	}
	w.save()
}

// save writes this test's output if -update has changed any. It keeps the changes of other tests to the same page.
func (w *walkthrough) save() {
	w.t.Helper()
	if w.t.Failed() || !slices.ContainsFunc(w.steps, func(s *step) bool { return s.changed }) {
		return
	}
	defer lockManual(w.t)()
	current := parseWalkthrough(w.t, w.page)
	if !slices.EqualFunc(current.steps, w.steps, func(a, b *step) bool { return a.command == b.command }) {
		w.t.Fatalf("the commands of %s have changed during the test", w.page)
	}
	var page strings.Builder
	for i, s := range current.steps {
		if w.steps[i].done { // so that times and IDs agree between the steps
			s.output = w.steps[i].output
		}
		page.WriteString(s.before + s.output)
	}
	must(w.t, os.WriteFile(manualDir+w.page, []byte(page.String()+current.rest), 0o644))
}
