package deploy

import (
	"slices"
	"strings"
	"testing"
)

// These guides open with the commands of a walkthrough that another test runs.
func TestOpeningsFollowWalkthroughs(t *testing.T) {
	for page, title := range map[string]string{"recovery.md": "Disaster recovery", "import.md": "Moving mail in and out"} {
		h := &host{t: t}
		steps, g := h.openWalkthrough(page).steps, h.openGuide(page)
		opening := g.take(title)
		for g.unused = slices.DeleteFunc(g.unused, func(b codeBlock) bool { return b.heading != title }); len(g.unused) > 0; {
			opening += g.take(title)
		}
		for line := range strings.Lines(opening) {
			command, _, _ := strings.Cut(line, " # ")
			i := slices.IndexFunc(steps, func(s *step) bool { return s.command == strings.TrimSpace(command) })
			if i < 0 {
				t.Fatalf("the walkthrough of %s lacks this command, or has it earlier: %s", page, command)
			}
			steps = steps[i+1:]
		}
	}
}
