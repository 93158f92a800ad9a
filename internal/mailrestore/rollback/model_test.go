package rollback

import (
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestModel rolls back random histories. Every delivered text must then appear once in the right
// folder, or the rollback must name it. The dry run must list what the real run does.
func TestModel(t *testing.T) {
	seed := harness.Seed(t)
	for n := range harness.Scale(50, harness.Soak[uint64](200, 2000)) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newHistory(t, rand.New(rand.NewPCG(seed, n))).check() })
		})
	}
}

func (h *history) check() {
	h.run(4, h.deliver)
	h.run(6, h.deliver, h.flag, h.move, h.copy, h.expunge)
	h.takeBackup()
	h.run(3, h.deliver)
	h.run(4+h.random.IntN(10), h.deliver, h.flag, h.move, h.move, h.copy, h.expunge, h.login, h.script, h.script, h.renameFolder, h.removeFolder, h.forward)
	if h.random.IntN(4) == 0 {
		h.run(1, h.changeOwners)
		h.run(2, h.script, h.removeFolder)
	}
	time.Sleep(time.Minute)
	defer func() {
		if h.Failed() {
			h.Logf("the history:\n%s\nthe account:\n%s", strings.Join(h.steps, "\n"), strings.Join(h.allFiles(), "\n"))
		}
	}()
	if h.random.IntN(4) == 0 {
		changes := h.random.Int64N(60)
		h.log("a rollback crashes after %d changes", changes)
		h.crashIn(changes)
		for _, m := range h.messages {
			m.mayConfuse = m.mayConfuse || m.isEdited // its original may have left the trash
		}
	}

	applied := h.store.Count("Apply")
	plan := h.mustRollBack(true)
	if h.store.Count("Apply") != applied {
		h.Error("the dry run has changed the store")
	}
	done := h.mustRollBack(false)
	if want, got := linesOf(done), linesOf(plan); !slices.Equal(got, want) {
		h.Errorf("the plan was\n%s\nand the result is\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	h.checkAccount(done)
	if !h.Failed() {
		h.checkAccount(h.mustRollBack(false))
	}
}

func (h *history) mustRollBack(dryRun bool) Result {
	time.Sleep(time.Second)
	r, err := h.rollBack(h.Context(), dryRun)
	h.must(err)
	if !dryRun {
		h.log("a rollback:\n  %s", strings.Join(linesOf(r), "\n  "))
	}
	return r
}

// inodeNumber is in the names of replacements. A dry run cannot know those of the files that return first.
var inodeNumber = regexp.MustCompile(`_restored\d+`)

func linesOf(r Result) (lines []string) {
	for _, it := range slices.Concat(r.FromTrash, r.FromSnapshot.Restored) {
		lines = append(lines, "returned "+it.Path)
	}
	for _, it := range slices.Concat(r.LeftInTrash, r.FromSnapshot.Failed) {
		lines = append(lines, "failed "+it.Path+" "+it.Error)
	}
	for _, c := range r.Changes {
		lines = append(lines, fmt.Sprintln(c.Action, c.Path, c.To, c.Error))
	}
	for i, line := range lines {
		lines[i] = inodeNumber.ReplaceAllString(strings.TrimSpace(line), "_restored")
	}
	slices.Sort(lines)
	return lines
}

// namedBy returns the messages that a rollback names as it fails.
func (h *history) namedBy(r Result) map[*message]bool {
	for _, it := range slices.Concat(r.LeftInTrash, r.FromSnapshot.Failed) {
		h.Errorf("%s has failed: %s", it.Path, it.Error)
	}
	named := map[*message]bool{}
	for _, c := range r.Changes {
		isDoubt := c.Action == snapshot.Unverified || c.Action == snapshot.Overwritten
		switch {
		case c.Action == snapshot.Unverified && h.stat(c.Path).Ino != 0 && maildir.IsMessagePath(c.Path) && h.mayDoubt(h.messageIn(c.Path)):
			named[h.messageIn(c.Path)] = true
		case isDoubt || c.Action == snapshot.Failed:
			h.Errorf("the rollback has no reason to fail: %+v", c)
		}
	}
	return named
}

// mayDoubt also holds for a message with the header or the size of a confusing one, because only those identify a renamed file.
func (h *history) mayDoubt(m *message) bool {
	return slices.ContainsFunc(h.messages, func(other *message) bool {
		return other.mayConfuse && (other.header == m.header || len(other.text) == len(m.text))
	})
}

// isKept reports whether a text is in the trash, or in a file that the rollback has set aside.
func (h *history) isKept(text string) bool {
	entries, err := h.store.Trash(h.stat(home).Ino.Volume(), objstore.TrashID{})
	h.must(err)
	for _, e := range entries {
		if e.Attr.IsRegular() {
			kept, err := mailmerge.File{From: direct.Source{FS: h.files.FS}, Attr: e.Attr}.Text(h.Context(), 1<<20)
			if h.must(err); kept == text {
				return true
			}
		}
	}
	return slices.ContainsFunc(h.walk(inbox), func(file string) bool { return strings.HasSuffix(file, dboxfile.BrokenSuffix) && h.read(file) == text })
}

func (h *history) checkAccount(r Result) {
	named, intact := h.namedBy(r), map[*message][]string{}
	for _, file := range h.allFiles() {
		if m := h.messageIn(file); h.read(file) == m.text {
			intact[m] = append(intact[m], file)
		} else if !named[m] {
			h.Errorf("%s has the changed text %q", file, h.read(file))
		}
	}
	for n, m := range h.messages {
		if problem := m.check(intact[m], named[m]); problem != "" {
			h.Errorf("#%d %s; it is in %q", n, problem, intact[m])
		} else if named[m] && len(intact[m]) == 0 && !h.isKept(m.text) {
			h.Errorf("#%d is named, but its text is lost", n)
		}
	}
	for _, file := range append(h.walk(home), home) {
		h.checkOwner(file)
	}
	if h.stat(home+"/.forward").Ino != 0 {
		h.Error("the account still forwards its mail")
	}
}

// checkOwner requires that the user can use a file, and that a path of the backup is as private as it was.
func (h *history) checkOwner(file string) {
	earlier, err := direct.Target{FS: h.backup.FS}.Stat(h.Context(), file)
	h.must(err)
	a, needed := h.stat(file), uint32(0o600)
	if a.IsDir() {
		needed = 0o700
	}
	isUnused := strings.HasSuffix(file, maildir.LockSuffix) || strings.HasSuffix(file, dboxfile.BrokenSuffix)
	isUsable := a.Uid == vmail && a.Mode&needed == needed
	if !isUnused && !isUsable || earlier != nil && a.Mode != earlier.Mode {
		h.Errorf("%s has the owner %d and the mode %o", file, a.Uid, a.Mode)
	}
}

// check takes the files that have the message's text. Those of the backup must return even if the rollback names the message.
func (m *message) check(files []string, isNamed bool) (problem string) {
	others := slices.Clone(files)
	for _, place := range m.earlier {
		i := slices.IndexFunc(others, func(file string) bool { return placeOf(file) == place })
		if i < 0 {
			return "lacks its earlier folder and flags " + place
		}
		others = slices.Delete(others, i, i+1)
	}
	allowed := m.copies
	if m.isNewer {
		allowed++
	}
	switch {
	case isNamed: // each file must still be in a right folder
	case m.isNewer && len(files) == 0:
		return "is lost"
	case len(others) > allowed:
		return "is doubled"
	}
	for _, file := range others {
		if !slices.ContainsFunc(m.folders, func(f *folder) bool { return slices.Contains(f.paths, path.Dir(path.Dir(file))) }) {
			return "is in a wrong folder"
		}
	}
	return ""
}
