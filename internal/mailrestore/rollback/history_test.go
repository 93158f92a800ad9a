package rollback

import (
	"fmt"
	"math/rand/v2"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// history is a random life of an account. It changes files as Dovecot, Postfix and scripts do.
type history struct {
	*site
	random   *rand.Rand
	folders  []*folder
	messages []*message
	steps    []string
}

type folder struct {
	path  string          // "" while it is deleted
	paths []string        // all that it has had
	known map[string]bool // the unique names in its UID list
}

type message struct {
	header, text string
	earlier      []string // its folders and flags in the backup; see placeOf
	isNewer      bool

	folders  []*folder // those to which a newer message may return
	copies   int       // that the user has made since the backup
	isEdited bool      // a script has run on it
	hasTwin  bool      // the user or a script has copied it

	mayConfuse bool // after one of its steps, the store cannot tell a script's copy from the user's mail
}

// serial is in each version of a message's text.
var serial = regexp.MustCompile(`#(\d+)#`)

func newHistory(t *testing.T, random *rand.Rand) *history {
	h := &history{site: newSite(t), random: random}
	for _, name := range []string{"", "/.Work", "/.Drafts", "/.Trash"} {
		f := &folder{path: inbox + name, paths: []string{inbox + name}, known: map[string]bool{}}
		h.folders = append(h.folders, f)
		h.mkdir(f.path)
		for _, part := range maildir.Parts {
			h.mkdir(f.path + "/" + part)
		}
		h.create(f.path+"/"+maildir.UIDListFile, "3 V1 N1\n")
	}
	return h
}

func pick[T any](h *history, among ...T) T { return among[h.random.IntN(len(among))] }

func (h *history) log(format string, args ...any) {
	h.steps = append(h.steps, time.Now().Format(time.TimeOnly+" ")+fmt.Sprintf(format, args...))
}

// run takes so many of some steps. The pauses lie on both sides of the store's limits for a move and a removal.
func (h *history) run(count int, steps ...func()) {
	for range count {
		time.Sleep(pick(h, 0, time.Second, 30*time.Second, 5*time.Minute) + time.Duration(1+h.random.IntN(900_000))*time.Microsecond)
		pick(h, steps...)()
	}
}

func (h *history) anyFolder() *folder {
	return pick(h, slices.DeleteFunc(slices.Clone(h.folders), func(f *folder) bool { return f.path == "" })...)
}

func (h *history) filesOf(f *folder) []string {
	return slices.Concat(h.walk(f.path+"/new"), h.walk(f.path+"/cur"))
}

func (h *history) allFiles() []string {
	return slices.DeleteFunc(h.walk(inbox), func(file string) bool { return !maildir.IsMessagePath(file) })
}

func (h *history) messageIn(file string) *message {
	i, err := strconv.Atoi(serial.FindStringSubmatch(h.read(file))[1])
	h.must(err)
	return h.messages[i]
}

// placeOf returns the folder and the flags of a file.
func placeOf(file string) string {
	_, flags, _ := strings.Cut(file, maildir.FlagsMark)
	return path.Dir(path.Dir(file)) + " " + flags
}

func (h *history) takeBackup() {
	h.log("backup")
	h.backUp()
	for _, m := range h.messages {
		m.isNewer, m.copies = false, 0
	}
	for _, file := range h.allFiles() {
		m := h.messageIn(file)
		m.earlier = append(m.earlier, placeOf(file))
	}
}

func dovecotName() string {
	time.Sleep(time.Millisecond)
	defer time.Sleep(time.Millisecond)
	return fmt.Sprintf("%d.M%dP7.mx", time.Now().Unix(), time.Now().Nanosecond()/1000)
}

// deliver adds a message through LMTP, Postfix or IMAP. Some are later versions of another, with its header.
func (h *history) deliver() {
	f, n := h.anyFolder(), len(h.messages)
	m := &message{header: fmt.Sprintf("Message-ID: <%d@example.net>\nDate: Tue, 5 Mar 2024 10:00:00 +0000\n", n), isNewer: true, folders: []*folder{f}}
	if n > 0 && h.random.IntN(3) == 0 {
		m.header = h.messages[n-1].header
	}
	m.text = fmt.Sprintf("%s\ntext of #%02d#%s\n", m.header, n, strings.Repeat(".", h.random.IntN(3)))
	h.messages = append(h.messages, m)
	name, sizes := dovecotName(), fmt.Sprintf(",S=%d,W=%d", len(m.text), len(m.text)+4)
	temporary, file := f.path+"/tmp/"+name, f.path+"/new/"+name+sizes
	h.create(temporary, m.text)
	switch pick(h, "LMTP", "Postfix", "IMAP") {
	case "LMTP":
		h.rename(temporary, file)
	case "Postfix":
		file = f.path + "/new/" + strings.NewReplacer(".M", ".V4cI9M", "P7", "").Replace(name)
		h.link(temporary, file)
		h.remove(temporary)
	case "IMAP":
		now := time.Now().Truncate(time.Second)
		h.setAttr(temporary, objstore.SetAttr{Set: objstore.SetAtime | objstore.SetMtime, Atime: now.UnixNano(), Mtime: now.Add(-time.Hour).UnixNano()})
		file = f.path + "/cur/" + name + sizes + maildir.FlagsMark + "S"
		h.rename(temporary, file)
	}
	h.log("deliver #%d to %s", n, file)
}

// sync is Dovecot's opening of a folder. It renames one of two files with the same unique name.
func (h *history) sync(f *folder) {
	byName := map[string]string{}
	for _, file := range h.filesOf(f) {
		name := maildir.UniqueName(path.Base(file))
		other := byName[name]
		byName[name], f.known[name] = file, true
		if other == "" {
			continue
		}
		if h.random.IntN(2) == 0 {
			file, other = other, file
		}
		renamed := dovecotName() + mailmerge.Sizes(name)
		h.log("Dovecot renames %s to %s", file, renamed)
		h.rename(file, f.path+"/new/"+renamed)
		byName[name], f.known[renamed], h.messageIn(other).mayConfuse = other, true, true
	}
}

func (h *history) login() { h.sync(h.anyFolder()) }

// withMessage opens a folder, and calls fn with one of its files, if it has any.
func (h *history) withMessage(fn func(f *folder, file string)) {
	f := h.anyFolder()
	h.sync(f)
	if files := h.filesOf(f); len(files) > 0 {
		fn(f, pick(h, files...))
	}
}

func (h *history) setFlags(f *folder, file, flags string) string {
	flagged := f.path + "/cur/" + maildir.UniqueName(path.Base(file)) + maildir.FlagsMark + flags
	h.rename(file, flagged)
	return flagged
}

func (h *history) flag() {
	h.withMessage(func(f *folder, file string) { h.log("flag %s", h.setFlags(f, file, pick(h, "", "S", "FS", "RS"))) })
}

// linkInto is Dovecot's copy. It keeps the unique name unless the folder has had that.
func (h *history) linkInto(to *folder, file string) string {
	h.sync(to)
	name, temporary := mailmerge.ParseName(path.Base(file)), dovecotName()
	if to.known[name.Unique] {
		name.Unique, h.messageIn(file).mayConfuse = temporary+pick(h, "", ",W=99"), true
	}
	linked := to.path + "/cur/" + name.Unique + maildir.FlagsMark + name.Flags
	h.link(file, to.path+"/tmp/"+temporary)
	h.rename(to.path+"/tmp/"+temporary, linked)
	to.known[name.Unique] = true
	m := h.messageIn(linked)
	m.folders, m.mayConfuse = append(m.folders, to), m.mayConfuse || m.isEdited
	return linked
}

func (h *history) copy() {
	h.withMessage(func(_ *folder, file string) {
		h.log("copy %s to %s", file, h.linkInto(h.anyFolder(), file))
		m := h.messageIn(file)
		m.copies, m.hasTwin = m.copies+1, true
	})
}

func (h *history) moveTo(to *folder, file string) string {
	moved := h.linkInto(to, file)
	h.log("move %s to %s", file, moved)
	h.remove(file)
	if m := h.messageIn(moved); !m.hasTwin {
		m.folders = []*folder{to}
	} else if m.isEdited { // to move one of a script's two files is to copy the message
		m.copies++
	}
	return moved
}

// move sometimes takes the message back at once.
func (h *history) move() {
	h.withMessage(func(from *folder, file string) {
		if to := h.anyFolder(); to != from {
			moved := h.moveTo(to, file)
			if h.random.IntN(3) == 0 {
				time.Sleep(2 * time.Second)
				h.moveTo(from, moved)
			}
		}
	})
}

func (h *history) expunge() {
	h.withMessage(func(f *folder, file string) {
		if h.random.IntN(2) == 0 {
			file = h.setFlags(f, file, "ST")
		}
		h.log("expunge %s", file)
		h.remove(file)
	})
}

func (h *history) renameFolder() {
	if f := h.anyFolder(); f.path != inbox {
		renamed := fmt.Sprint(inbox, "/.Hidden", len(h.steps))
		h.log("rename %s to %s", f.path, renamed)
		h.rename(f.path, renamed)
		f.path, f.paths = renamed, append(f.paths, renamed)
	}
}

func (h *history) removeFolder() {
	if f := h.anyFolder(); f.path != inbox {
		h.log("rm -r %s", f.path)
		for _, file := range slices.Backward(append([]string{f.path}, h.walk(f.path)...)) {
			h.remove(file)
		}
		f.path = ""
	}
}

// script runs a command for some of the messages.
func (h *history) script() {
	command, edit := pick(h, "overwrite", "sed -i", "sed -i.bak", "cp -p", "rm"), pick(h, "TEXT", "a longer text")
	touch := pick(h, "", "", "", "", "the same time", "an old time")
	for _, file := range h.allFiles() {
		if h.random.IntN(3) > 0 {
			continue
		}
		h.log("%s %s (%s) %s", command, file, edit, touch)
		m, mtime := h.messageIn(file), h.stat(file).Mtime
		h.runCommand(command, file, strings.Replace(h.read(file), "text", edit, 1))
		if touch == "" || command == "rm" || command == "cp -p" {
			continue
		} else if touch == "an old time" {
			mtime, m.mayConfuse = mtime-int64(24*time.Hour), true
		}
		h.setAttr(file, objstore.SetAttr{Set: objstore.SetMtime, Mtime: mtime})
	}
}

func (h *history) runCommand(command, file, edited string) {
	m, a, backup, temporary := h.messageIn(file), h.stat(file), file+".bak", path.Dir(file)+"/sedXXXXXX"
	leavesBackup := command == "sed -i.bak" || command == "cp -p"
	if leavesBackup && h.stat(backup).Ino != 0 {
		return
	}
	m.hasTwin, m.isEdited = m.hasTwin || leavesBackup, m.isEdited || command != "rm"
	if isInTwoPlaces := len(m.earlier) > 1 || m.copies > 0; leavesBackup && isInTwoPlaces {
		m.mayConfuse = true
	}
	switch command {
	case "overwrite":
		h.overwrite(file, edited)
	case "sed -i", "sed -i.bak":
		h.create(temporary, edited)
		if leavesBackup {
			h.rename(file, backup)
		}
		h.rename(temporary, file)
	case "cp -p":
		h.create(backup, h.read(file))
		h.setAttr(backup, objstore.SetAttr{Set: objstore.SetAtime | objstore.SetMtime, Atime: a.Atime, Mtime: a.Mtime})
	case "rm":
		h.remove(file)
	}
}

func (h *history) changeOwners() {
	c := pick(h, objstore.SetAttr{Set: objstore.SetUid | objstore.SetGid}, objstore.SetAttr{Set: objstore.SetUid, Uid: 1234},
		objstore.SetAttr{Set: objstore.SetMode, Mode: 0o644}, objstore.SetAttr{Set: objstore.SetMode, Mode: 0o777})
	top := pick(h, home, h.anyFolder().path)
	h.log("chown or chmod -R %s: %+v", top, c)
	for _, file := range append(h.walk(top), top) {
		h.setAttr(file, c)
	}
}

func (h *history) forward() {
	if h.stat(home+"/.forward").Ino == 0 {
		h.log("add .forward")
		h.create(home+"/.forward", "thief@example.net\n")
	}
}
