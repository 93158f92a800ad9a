package deploy

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var updateWalkthroughs = flag.Bool("update", false, "rewrite the output in the manual's console blocks")

// step is a command in a console block.
type step struct {
	heading, host, command string
	before                 string // the page from the previous step's output to this one's
	output                 string
	done                   bool
}

// walkthrough is a manual page whose console blocks have lines of the form "host# command", each followed by its output.
type walkthrough struct {
	t     *testing.T
	file  string
	hosts map[string]*host
	steps []*step
	rest  string // the page after the last output
	token string // the last one that a command has printed
}

var (
	promptLine = regexp.MustCompile(`^([a-z][a-z0-9]*)# (.+)`)
	nextToken  = regexp.MustCompile(`(?:    echo|this token:)\s+(\S+)`)
	// slowStep matches the progress that a step of setup, or another command, prints if it takes long.
	slowStep = regexp.MustCompile(`(?m)^(\[\d+/\d+\] .*\n(?:time=.*\n)?)(?:  .*\n)+|^time=.* level=INFO .* elapsed=.*\n`)
	// varying matches the output that differs between correct runs.
	varying = regexp.MustCompile(strings.Join([]string{
		guideTime.String(), `\d{8}T\d{6}Z\.\d+`, // times
		`\b(\d+m)?[\d.]+ ?(m?s|[KMGT]iB)\b`,         // durations and sizes
		`\b[0-9a-f]{8,}(-[0-9a-f]+)*\b`, `@if\d+ +`, // IDs
		`namespaces: \d+`, `HEALTH_OK|HEALTH_WARN, only because data is moving`,
	}, "|"))
)

func openWalkthrough(t *testing.T, page string, hosts map[string]*host) *walkthrough {
	t.Helper()
	w := &walkthrough{t: t, file: "../../docs/" + page, hosts: hosts}
	text, err := os.ReadFile(w.file)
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

// follow runs the commands of some sections. Each must succeed, and print what the page shows.
func (w *walkthrough) follow(headings ...string) {
	w.t.Helper()
	for _, heading := range headings {
		found := false
		for _, s := range w.steps {
			if s.heading == heading {
				found = true
				w.run(s)
			}
		}
		if !found {
			w.t.Fatalf("%s has no command in the section %q", w.file, heading)
		}
	}
}

func (w *walkthrough) run(s *step) {
	w.t.Helper()
	h := w.hosts[s.host]
	if h == nil {
		w.t.Fatalf("%s: the test has no host %s", w.file, s.host)
	}
	got := h.run(strings.NewReplacer("TOKEN", w.token, "pillarbox doctor", "pillarbox doctor --skip "+machineChecks).Replace(s.command))
	if join := nextToken.FindStringSubmatch(got); join != nil {
		w.token, got = join[1], strings.ReplaceAll(got, join[1], "TOKEN")
	}
	if got != "" {
		got = slowStep.ReplaceAllString(got+"\n", "$1")
	}
	switch s.done = true; {
	case varying.ReplaceAllString(got, "*") == varying.ReplaceAllString(s.output, "*"):
	case *updateWalkthroughs:
		s.output = got
	default:
		w.t.Errorf("%s prints\n%s\nbut %s shows\n%s\nIf the change is intended, run `make walkthroughs`.", s.command, got, w.file, s.output)
	}
}

// finish requires that every command has run. With -update, it writes the page.
func (w *walkthrough) finish() {
	w.t.Helper()
	var page strings.Builder
	for _, s := range w.steps {
		if page.WriteString(s.before + s.output); !s.done {
			w.t.Errorf("no test runs this command of %s: %s", w.file, s.command)
		}
	}
	if *updateWalkthroughs && !w.t.Failed() {
		must(w.t, os.WriteFile(w.file, []byte(page.String()+w.rest), 0o644))
	}
}
