package rollback

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/cachefs"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// deliverNote adds a message to the inbox, and returns its path.
func (h *history) deliverNote(subject string) string {
	name := dovecotName()
	h.create(inbox+"/tmp/"+name, "Subject: "+subject+"\n\ntext\n")
	h.rename(inbox+"/tmp/"+name, inbox+"/new/"+name)
	return inbox + "/new/" + name
}

func (h *history) createOld(file string) {
	h.create(file, "Subject: newer\n\npay us\n")
	h.setAttr(file, objstore.SetAttr{Set: objstore.SetAtime | objstore.SetMtime, Atime: 1, Mtime: 1})
}

func (h *history) moveMaildir(to string) {
	h.rename(inbox, home+"/moved")
	for _, dir := range []string{"", "/cur", "/new", "/tmp"} {
		h.mkdir(inbox + dir)
	}
	h.rename(home+"/moved", to)
}

// moveAcross does what mv does between two accounts.
func (h *history) moveAcross(from, to string) {
	c := objstore.Rename{OldParent: h.stat(path.Dir(from)).Ino, OldName: path.Base(from), NewParent: h.stat(path.Dir(to)).Ino, NewName: path.Base(to)}
	if err := h.files.FS.Rename(h.Context(), c); !errors.Is(err, objstore.CrossVolume) {
		h.Fatalf("the rename returns %v", err)
	}
	h.create(to, h.read(from))
	h.remove(from)
}

func TestMoveBeforeBackupIsNoDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, nil)
		h.addAccount("/bob")
		h.moveAcross(h.deliverNote("older"), "/bob/given")
		h.backUp()
		if lines := linesOf(h.mustRollBack(false)); len(lines) > 0 {
			t.Errorf("the rollback reports %q", lines)
		}
	})
}

// TestDoubtsAreNamed damages an account with one older and one newer message. The dry run and each repetition must fail too.
func TestDoubtsAreNamed(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(h *history, older, newer string)
		want   string
	}{
		"a replacement with an old time": {want: "it has replaced a file with another text", damage: func(h *history, _, newer string) {
			h.createOld(home + "/edited")
			h.rename(home+"/edited", newer)
		}},
		"the same and a second edit": {want: "the trash has an older text", damage: func(h *history, _, newer string) {
			h.createOld(home + "/edited")
			h.rename(home+"/edited", newer)
			h.create(home+"/edited", "Subject: newer\n\npay us now\n")
			h.rename(home+"/edited", newer)
		}},
		"a copy with an old time": {want: "with an older time", damage: func(h *history, _, newer string) { h.createOld(newer + ".new") }},
		"a deleted copy with an old time": {want: "with an older time", damage: func(h *history, _, newer string) {
			h.createOld(newer + ".new")
			h.remove(newer + ".new")
		}},
		"an older message in its place": {want: "it has replaced a file with another text", damage: func(h *history, older, newer string) { h.rename(older, newer) }},
		"a newer message in its place": {want: "it has replaced a file with another text", damage: func(h *history, _, newer string) {
			h.rename(newer, h.deliverNote("newest"))
		}},
		"an append to a message that was written in place": {want: "overwritten", damage: func(h *history, _, _ string) {
			file := inbox + "/new/" + dovecotName()
			h.create(file, "Subject: copied\n\ntext\n")
			handle, err := h.files.FS.Open(h.Context(), h.stat(file).Ino)
			h.must(err)
			defer handle.Release()
			_, err = handle.Write(h.Context(), []byte("pay us\n"), h.stat(file).Size, cachefs.WriteOptions{})
			h.must(errors.Join(err, handle.Fsync(h.Context())))
		}},
		"a move to another account": {want: `last to "/bob"`, damage: func(h *history, older, _ string) {
			h.addAccount("/bob")
			h.moveAcross(older, "/bob/stolen")
		}},
		"a move from another account": {want: `last from "/bob"`, damage: func(h *history, _, _ string) {
			h.addAccount("/bob")
			h.create("/bob/private", "Subject: private\n\ntext\n")
			h.moveAcross("/bob/private", inbox+"/new/"+dovecotName())
		}},
		"a renamed Maildir":        {want: "outside the user's Maildir", damage: func(h *history, _, _ string) { h.moveMaildir(inbox + ".old") }},
		"a Maildir in the new one": {want: "outside the user's Maildir", damage: func(h *history, _, _ string) { h.moveMaildir(inbox + "/old") }},
		"all keyword letters": {want: "26 keywords or more", damage: func(h *history, _, _ string) {
			var names maildir.Keywords
			for i := range names {
				names[i] = fmt.Sprint("tag", i)
			}
			h.create(inbox+"/"+maildir.KeywordsFile, names.String())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t, nil)
				older := h.deliverNote("older")
				h.backUp()
				newer := h.deliverNote("newer")
				time.Sleep(time.Minute)
				c.damage(h, older, newer)
				for _, dryRun := range []bool{true, false, false} {
					if lines := strings.Join(linesOf(h.mustRollBack(dryRun)), "\n"); !strings.Contains(lines, c.want) {
						t.Fatalf("with dry run %v, the result lacks %q:\n%s", dryRun, c.want, lines)
					}
				}
			})
		})
	}
}
