package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// dboxDamage is a script's work on an account whose message "fresh" has arrived after the backup, and whose older mail was attacked.
type dboxDamage struct {
	// script runs in the directory of that message. It has the functions resync, with which Dovecot
	// meets the damage first, and doveadm, and the variable old, the size of m.1 in the backup.
	script string
	lost   string // the output of the first rollback, if "fresh" cannot return
	doubt  string // the output of each rollback that keeps it, but cannot verify it
	rotate bool   // "fresh" is in m.2
	later  bool   // the script delivers the message "later"
	// uncommitted makes the backup catch an append of the size of "fresh", which Dovecot then takes back.
	uncommitted bool
	// flagless means that "fresh" returns, but that a rebuild has dropped its flags from the index.
	flagless bool
	// untagged means the same for a file that needs no repair.
	untagged bool
}

const (
	namedByUID  = "mailboxes/INBOX, UID 9"
	namedByFile = "no earlier copy of any newer mail in the damaged or missing"

	purgeTrash = `; pillarbox trash purge --yes "$home"`
	inPlace    = `edit() { sed 's/text of fresh/pay us fresh!/' $1 >other; dd if=other of=$1 conv=notrunc; rm other; }; edit `
)

func TestRollbackOfDamagedMdbox(t *testing.T) {
	rollBackDamaged(t, "mdbox", map[string]dboxDamage{
		"whole":               {script: "echo pay us >m.1"},
		"whole and noticed":   {script: "echo pay us >m.1; resync"},
		"whole and purged":    {script: "echo pay us >m.1" + purgeTrash, lost: namedByUID},
		"newer text in place": {script: inPlace + "m.1"},
		"start":               {script: "printf %0900d 0 | dd of=m.1 conv=notrunc"},
		"deleted":             {script: "rm m.1"},
	})
}

func TestRollbackOfEachMdboxDamage(t *testing.T) {
	harness.Long(t)
	rollBackDamaged(t, "mdbox", map[string]dboxDamage{
		"with the indexes":        {script: "for f in * ../mailboxes/*/dbox-Mails/*; do echo pay us >$f; done"},
		"ransomware":              {script: "echo pay us >m.1; mv m.1 m.1.locked"},
		"encrypted copy":          {script: "rev m.1 >m.1.locked; rm m.1"},
		"renamed":                 {script: "mv m.1 m.1.locked"},
		"renamed and noticed":     {script: "mv m.1 m.1.locked; resync"},
		"moved":                   {script: "mv m.1 ../../secret"},
		"shifted":                 {script: "tail -c +9 m.1 >rest; cat rest >m.1; rm rest"},
		"old text":                {script: "sed -i 's/text of Work1/pay us Work1!/' m.1"},
		"newer part":              {script: "printf %040d 0 | dd of=m.1 bs=1 seek=$old conv=notrunc"},
		"older copy":              {script: "truncate -s $old m.1"},
		"older copy and noticed":  {script: "truncate -s $old m.1; resync"},
		"noticed and purged":      {script: "truncate -s $old m.1; resync" + purgeTrash, lost: namedByFile},
		"longer text and noticed": {script: "sed 's/text of fresh/pay us fresh at once/' m.1 >other; cat other >m.1; rm other; resync"},
		"overwritten and deleted": {script: inPlace + "m.1; rm m.1"},
		"gone and noticed":        {script: `rm m.2; pillarbox trash purge --yes "$home"; resync`, lost: namedByFile, rotate: true},
		"append taken back":       {script: "true", uncommitted: true, doubt: "stored in the place of other mail"},
		"newer file":              {script: "echo pay us >m.2", rotate: true},
		"newer file deleted":      {script: "rm m.2", rotate: true},
		"deleted and noticed":     {script: "rm m.1; resync"},
		"deleted for good":        {script: `rm m.2; pillarbox trash purge --yes "$home"`, lost: namedByUID, rotate: true},
		"expunged and purged":     {script: "doveadm expunge mailbox INBOX subject fresh; doveadm purge"},
		"old text and purged":     {script: "sed -i 's/text of Work1/pay us Work1!/' m.1; doveadm purge"},
		"old text in place":       {script: "printf X | dd of=m.1 bs=1 seek=60 conv=notrunc"},
		"older file in place":     {script: "printf X | dd of=m.1 bs=1 seek=60 conv=notrunc", rotate: true},
		"newer text":              {script: "sed -i 's/text of fresh/pay us fresh!/' m.1"},
		"newer text and purged":   {script: "sed -i 's/text of fresh/pay us fresh!/' m.1; doveadm purge"},
		"storage and new mail":    {script: `cd ..; rm -r storage; printf 'Subject: later\n\n' | doveadm save; resync`, later: true},
		"a copy gets new mail":    {script: `doveadm copy Loot all; cd ..; rm -r storage; printf 'Subject: later\n\n' | doveadm save; resync`, later: true},
		"purged":                  {script: "doveadm purge"},
		"the storage":             {script: "cd ..; rm -r storage"},
		"the whole mdbox":         {script: "cd ../..; rm -r mdbox"},
		"an interrupted start":    {script: "mv m.1 m.1.7.broken; cp -p m.1.7.broken m.1001"},
	})
}

func TestRollbackOfDamagedSdbox(t *testing.T) {
	const named = "no earlier copy of the overwritten"
	rollBackDamaged(t, "sdbox", map[string]dboxDamage{
		"old text":   {script: "sed -i 's/text of INBOX6/pay us INBOX6!/' u.7"},
		"same time":  {script: "cp -p u.7 was; printf X | dd of=u.7 bs=1 seek=60 conv=notrunc; touch -m -r was u.7; rm was"},
		"newer":      {script: "doveadm fetch guid all; echo pay us >u.9"},
		"newer text": {script: inPlace + "u.9"},
		"cut":        {script: "truncate -s 60 u.9"},
		"ransomware": {script: "echo pay us >u.9; mv u.9 u.9.locked; resync", flagless: true},
		"purged":     {script: "echo pay us >u.9" + purgeTrash, lost: named},
	})
}

func TestRollbackOfEachSdboxDamage(t *testing.T) {
	harness.Long(t)
	rollBackDamaged(t, "sdbox", map[string]dboxDamage{
		"newer text":              {script: "sed -i 's/text of fresh/pay us fresh!/' u.9"},
		"newer file replaced":     {script: "echo pay us >other; mv other u.9"},
		"encrypted copy":          {script: "rev u.9 >u.9.locked; rm u.9", flagless: true},
		"longer text and noticed": {script: "sed -i 's/text of fresh/pay us fresh at once/' u.9; resync"},
		"changed and deleted":     {script: "printf X | dd of=u.7 bs=1 seek=60 conv=notrunc; rm u.7"},
		"emptied and noticed":     {script: ": >u.9; resync", flagless: true},
		"overwritten and deleted": {script: inPlace + "u.9; rm u.9", flagless: true},
		"appended":                {script: "echo pay us >>u.9"},
		"intact copy":             {script: "cp u.9 u.9.bak"},
		"renamed":                 {script: "doveadm fetch guid all; mv u.7 u.7.locked; mv u.9 u.9.locked"},
		"renamed and noticed":     {script: "mv u.9 u.9.locked; resync", flagless: true},
		"not in the index":        {script: "mv u.9 other; resync; mv other u.9", untagged: true},
	})
}

func rollBackDamaged(t *testing.T, format string, cases map[string]dboxDamage) {
	s := newBackedUpSiteWithTrash(t)
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { s.rollsBackDamage(t, format, c) })
	}
}

func (s backedUpSite) rollsBackDamage(t *testing.T, format string, c dboxDamage) {
	u := newLayoutUser(t, s.site, "mail_location = "+format+":~/"+format)
	view := func() accountView {
		v, err := viewAccount(t.Context(), u.dovecot, u.name)
		ok(t, "reading the account", err)
		return v
	}
	ok(t, "filling", u.dovecot.session(t.Context(), u.name, nil, func(c *imapclient.Client) error { return fillForRollback(c, 8) }))
	before, dir := view(), u.home+"/sdbox/mailboxes/INBOX/dbox-Mails"
	if format == "mdbox" {
		dir = u.home + "/mdbox/storage"
	}
	old, _ := os.ReadFile(dir + "/m.1")
	if c.uncommitted {
		write(t, dir+"/m.1", string(old)+uncommittedRecord(strings.ReplaceAll(string(note("stale")), "\r", "")), 0o600)
	}
	if s.backUp(t); c.uncommitted {
		ok(t, "taking the append back", os.Truncate(dir+"/m.1", int64(len(old))))
	}
	args := s.command("rollback", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)
	if c.rotate { // Dovecot skips a locked file
		lockFile(t, dir+"/m.1", func() {
			ok(t, "new mail", u.dovecot.session(t.Context(), u.name, nil, func(c *imapclient.Client) error { return appendMessage(c, note("fresh")) }))
		})
	}
	ok(t, "attacking", u.dovecot.session(t.Context(), u.name, nil, func(client *imapclient.Client) error {
		if c.rotate {
			return attack(client)
		}
		return errors.Join(attack(client), appendMessage(client, note("fresh")))
	}))
	if format == "sdbox" {
		u.doveadm(t, "flags", "add", "-u", u.name, "Tagged", "mailbox", "INBOX", "subject", "fresh")
	}
	const prelude = `cd "$1"; old=$2 conf=$3 user=$4 home=$5 program=$6
		doveadm() { name=$1; shift; command doveadm -c "$conf" "$name" -u "$user" "$@"; }
		resync() { doveadm force-resync INBOX; }
		pillarbox() { "$program" "$@"; }
	`
	must(t, 0, "sh", "-ec", prelude+c.script, "sh", dir, strconv.Itoa(len(old)), u.conf, u.name, u.home, harness.Binary(t))

	arrived, again := []string{"fresh"}, "messages returned: 0, moved back: 0, flags reverted: 0"
	if c.later {
		arrived = append(arrived, "later")
	}
	if c.lost != "" {
		arrived = nil
	}
	named := c.lost + c.doubt
	fails := named != ""
	if !fails {
		harness.Run(t, append(args, "--dry-run")...)
	}
	if c.flagless {
		wantOutput(t, true, "1 message may lack flags", append(args, "--yes")...)
	} else {
		wantOutput(t, fails, named, append(args, "--yes")...)
	}
	wantOutput(t, fails, again, append(args, "--yes")...)
	if format == "sdbox" && !fails {
		tagged := []string{"-u", u.name, "mailbox", "INBOX", "keyword", "Tagged"}
		if kept := u.doveadm(t, append([]string{"search"}, tagged...)...) != ""; kept == (c.flagless || c.untagged) {
			t.Errorf("the newer message has its keyword: %t", kept)
		}
		u.doveadm(t, slices.Concat([]string{"flags", "remove"}, tagged[:2], []string{"Tagged"}, tagged[2:])...)
	}
	view().wantRolledBack(t, u.name, before, accountView{}, arrived...)
	if shown := strings.Join(view().messages, "\n"); strings.Contains(shown, "pay us") {
		t.Errorf("a changed text is left in:\n%s", shown)
	}
	if format == "mdbox" { // neither may find anything to mend
		u.doveadm(t, "purge", "-u", u.name)
		u.doveadm(t, "force-resync", "-u", u.name, "INBOX")
		view().wantRolledBack(t, u.name, before, accountView{}, arrived...)
	}
}

func lockFile(t *testing.T, path string, fn func()) {
	f, err := os.Open(path)
	ok(t, "opening", err)
	ok(t, "locking", unix.Flock(int(f.Fd()), unix.LOCK_EX))
	fn()
	ok(t, "closing", f.Close())
}

// TestRollbackOfMdboxWithDovecot24 also has a namespace prefix.
func TestRollbackOfMdboxWithDovecot24(t *testing.T) {
	harness.Long(t)
	layout := tableLayouts[slices.IndexFunc(tableLayouts, func(l tableLayout) bool { return l.name == "mdbox" })]
	c := &tableCell{tableSite: newTableSite(t, layout, true), t: t, source: "backup", user: "alice@example.org"}
	c.home = c.store.account(t, "example.org", "alice", vmailID)
	c.session = c.dovecot.login(t, c.user, nil)
	c.dovecot.expected = regexp.MustCompile(`rebuilding indexes|fscking index|Ignoring old|IMAP session state is inconsistent`)
	ok(t, "CREATE", c.session.Create(c.name("Work"), nil).Wait())
	c.add("INBOX", "old", imap.FlagSeen)
	source := c.protect()[1:]
	argv := slices.Concat(c.program, []string{"rollback", "--yes", "--at", time.Now().Format(time.RFC3339Nano), "--dovecot-conf", c.dovecot.conf}, source, []string{c.home})
	c.add("INBOX", "fresh", imap.FlagAnswered)
	c.add("Work", "deleted1")
	c.add("Work", "deleted2")
	want := c.view()
	c.expunge("Work")
	must(t, 0, "dd", "if=/dev/zero", "of="+c.home+"/mdbox/storage/m.1", "bs=60", "count=1", "conv=notrunc")

	out := must(t, 0, append([]string{"env", "TMPDIR=" + c.store.base + "/temp"}, argv...)...)
	if c.session = c.dovecot.login(t, c.user, nil); !maps.Equal(c.view(), want) {
		t.Errorf("the user has\n%q, want\n%q, after:\n%s", c.view(), want, out)
	}
}

// TestGrownSiteRepairsMdbox rolls back on one host while the other delivers.
func TestGrownSiteRepairsMdbox(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s1, s2 := g.servers["s1"], g.servers["s2"]
	for round := range 3 {
		g.wantBackup()
		at := time.Now().Format(time.RFC3339Nano)
		files, err := filepath.Glob(s2.home(mdboxUser) + "/mdbox/storage/m.*[0-9]")
		ok(t, "listing the storage", err)
		g.deliver("s2", mdboxUser, smallLetter, largeLetter)
		for _, file := range files { // the line before its first message
			must(t, 0, "sh", "-ec", `printf pay | dd of="$0" bs=1 seek=16 conv=notrunc`, file)
		}
		var out string
		done := make(chan error, 1)
		go func() {
			var err error
			out, err = g.Try("s1", g.withAccess("rollback", "--yes", "--at", at, "--from", g.backups, "--dovecot-conf", s1.dovecot.conf, s1.home(mdboxUser))...)
			done <- err
		}()
		for len(done) == 0 {
			g.deliver("s2", mdboxUser, smallLetter)
		}
		if err := <-done; err != nil || strings.Count(out, "repaired ") != len(files) {
			t.Fatalf("the rollback must repair %d files: %v\n%s", len(files), err, out)
		}
		g.wantAllMail(fmt.Sprint("after rollback ", round))
	}
}

func TestRollbackReturnsChangedSdboxText(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = sdbox:~/sdbox")
	deliver := func(subject string) {
		ok(t, "APPEND", u.dovecot.session(t.Context(), u.name, nil, func(c *imapclient.Client) error { return appendMessage(c, note(subject)) }))
	}
	deliver("old")
	s.backUp(t)
	args := s.command("rollback", "--yes", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)
	deliver("new")
	harness.Run(t, args...)
	mails := u.home + "/sdbox/mailboxes/INBOX/dbox-Mails/"
	must(t, 0, "cp", mails+"u.1", mails+"u.2")
	wantOutput(t, false, "repaired "+mails+"u.2", args...)
	if texts := u.doveadm(t, "fetch", "-u", u.name, "body", "all"); strings.Count(texts, "text of new") != 1 {
		t.Errorf("the account has:\n%s", texts)
	}
}

// Dovecot gives a record whose metadata is destroyed a new GUID.
func TestRollbackNamesSalvagedMdboxText(t *testing.T) {
	u, storage, args := newBackedUpSiteWithTrash(t).mdboxUserWithBackup(t)
	saveWithDoveadm(t, u, note("fresh"))
	saveWithDoveadm(t, u, note("later"))
	const destroy = `at=$(grep -abo 'of fresh' "$0" | cut -d: -f1); printf %024d 0 | dd of="$0" bs=1 seek=$at conv=notrunc`
	must(t, 0, "sh", "-ec", destroy, storage+"/m.1")
	u.doveadm(t, "force-resync", "-u", u.name, "INBOX")
	wantOutput(t, true, "may be the rest of an overwritten message", args...)
	if texts := u.doveadm(t, "fetch", "-u", u.name, "body", "all"); !strings.Contains(texts, "text of fresh") {
		t.Errorf("the account has:\n%s", texts)
	}
}

// A crashed append is cut off, so the trash has an earlier text of the file.
func TestRollbackIgnoresCrashedAppend(t *testing.T) {
	u, storage, args := newBackedUpSiteWithTrash(t).mdboxUserWithBackup(t)
	const crash = `size=$(stat -c %s "$0"); printf %s "$1" >>"$0"; truncate -s $size "$0"`
	must(t, 0, "sh", "-ec", crash, storage+"/m.1", uncommittedRecord(deliveryAttempt(1)))
	saveWithDoveadm(t, u, []byte(deliveryAttempt(2)))
	wantOutput(t, false, "m.1 (overwritten)", "trash", "ls", u.home)
	wantOutput(t, false, "messages returned: 0, moved back: 0, flags reverted: 0, newer and kept: 1", args...)
}

func TestRestoreNamesChangedDboxMail(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for _, format := range []string{"sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
			saveWithDoveadm(t, u, note("first"))
			saveWithDoveadm(t, u, note("second"))
			s.backUp(t)
			edit := func(script string) {
				must(t, 0, "sh", "-ec", `sed -i "$1" $(grep -rl 'Subject: second' "$0" --include '[um].*')`, u.home, script)
			}
			restore := s.command("restore", "--dovecot-conf", u.conf, u.home)
			edit("s/text of second/TEXT of second/")
			wantOutput(t, true, "UID 2 is unreadable, or has another text", restore...)
			edit("s/TEXT of second/a longer text/")
			wantOutput(t, true, "is damaged; 'pillarbox rollback' repairs it", append(restore, "--dry-run")...)
		})
	}
}

// TestRollbackDropsCopyOfRebuild stops a delivery between its append and its commit, and rebuilds meanwhile.
func TestRollbackDropsCopyOfRebuild(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	t.Run("in one folder", func(t *testing.T) { s.dropsCopyOfRebuild(t, false) })
	t.Run("after a move", func(t *testing.T) { s.dropsCopyOfRebuild(t, true) })
}

func (s backedUpSite) dropsCopyOfRebuild(t *testing.T, move bool) {
	u, storage, args := s.mdboxUserWithBackup(t)
	log, err := os.OpenFile(storage+"/dovecot.map.index.log", os.O_RDWR, 0)
	ok(t, "opening the map", err)
	ok(t, "locking the map", unix.FcntlFlock(log.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	save := exec.Command("doveadm", "-c", u.conf, "save", "-u", u.name)
	save.Stdin = bytes.NewReader(note("fresh"))
	ok(t, "starting the delivery", save.Start())
	harness.Eventually(t, "the delivery appends", func() bool {
		text, _ := os.ReadFile(storage + "/m.1")
		return bytes.Count(text, []byte("\nBINBOX\n\n")) == 2
	})
	var status unix.WaitStatus
	ok(t, "stopping the delivery", save.Process.Signal(unix.SIGSTOP))
	_, err = unix.Wait4(save.Process.Pid, &status, unix.WUNTRACED, nil)
	ok(t, "unlocking the map", errors.Join(err, log.Close()))
	u.doveadm(t, "force-resync", "-u", u.name, "INBOX")
	ok(t, "ending the delivery", errors.Join(save.Process.Signal(unix.SIGCONT), save.Wait()))
	want := func(when string, n int) {
		if v, err := viewAccount(t.Context(), u.dovecot, u.name); err != nil || len(v.messages) != n {
			t.Fatalf("%s, the account has %q, %v; want %d messages", when, v.messages, err, n)
		}
	}
	if move {
		u.doveadm(t, "mailbox", "create", "-u", u.name, "Filed")
		u.doveadm(t, "move", "-u", u.name, "Filed", "mailbox", "INBOX", "uid", "2")
	}
	want("after the rebuild", 3)
	wantOutput(t, false, "newer and kept: 1", args...)
	u.doveadm(t, "purge", "-u", u.name)
	if want("after the rollback and a purge", 2); move && !strings.Contains(u.doveadm(t, "fetch", "-u", u.name, "hdr.subject", "mailbox", "Filed"), "fresh") {
		t.Error("the copy that the user has filed is gone")
	}
}

// mdboxUserWithBackup returns a user with the message "old", the storage directory, and the arguments of a rollback.
func (s backedUpSite) mdboxUserWithBackup(t *testing.T) (u layoutUser, storage string, args []string) {
	u = newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	saveWithDoveadm(t, u, note("old"))
	s.backUp(t)
	return u, u.home + "/mdbox/storage", s.command("rollback", "--yes", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)
}

func saveWithDoveadm(t *testing.T, u layoutUser, text []byte) {
	save := exec.Command("doveadm", "-c", u.conf, "save", "-u", u.name)
	save.Stdin = bytes.NewReader(text)
	out, err := save.CombinedOutput()
	ok(t, "saving: "+string(out), err)
}

// TestRollbackReturnsOneAttempt deletes a file in which a crashed delivery has left its message.
func TestRollbackReturnsOneAttempt(t *testing.T) {
	u, storage, args := newBackedUpSiteWithTrash(t).mdboxUserWithBackup(t)
	old, err := os.ReadFile(storage + "/m.1")
	ok(t, "reading the storage", err)
	write(t, storage+"/m.1", string(old)+uncommittedRecord(deliveryAttempt(1)), 0o600)
	saveWithDoveadm(t, u, []byte(deliveryAttempt(2)))
	ok(t, "deleting the file", os.Remove(storage+"/m.1"))
	for range 2 {
		wantOutput(t, false, "newer and kept: 1", args...)
		if subjects := u.doveadm(t, "fetch", "-u", u.name, "hdr.subject", "all"); strings.Count(subjects, "fresh") != 1 {
			t.Fatalf("the account has:\n%s", subjects)
		}
	}
}

func deliveryAttempt(id int) string {
	return fmt.Sprintf("Received: by s1 with LMTP id %d\nReceived: by mx (Postfix) id 4F1\nSubject: fresh\n\ntext\n", id)
}

func uncommittedRecord(text string) string {
	return fmt.Sprintf("\x01\x02N          %016X\n%s\n\x01\x03\nR6b40e4d0\nV21\nG%032d\nBINBOX\n\n", len(text), text, 1)
}

// TestRollbackNoticesLossBesidePurge has a purged file in the trash, with more newer messages than are lost.
func TestRollbackNoticesLossBesidePurge(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	save := func(t *testing.T, u layoutUser, subjects ...string) {
		for _, subject := range subjects {
			saveWithDoveadm(t, u, note(subject))
		}
	}
	purge := func(t *testing.T, u layoutUser) {
		save(t, u, "kept1", "kept2", "expunged")
		u.doveadm(t, "expunge", "-u", u.name, "mailbox", "INBOX", "subject", "expunged")
		u.doveadm(t, "purge", "-u", u.name)
	}
	t.Run("a later message is cut off", func(t *testing.T) {
		u, storage, args := s.mdboxUserWithBackup(t)
		purge(t, u)
		before, err := os.Stat(storage + "/m.2")
		ok(t, "finding the purge's file", err)
		save(t, u, "lost")
		ok(t, "cutting the file", os.Truncate(storage+"/m.2", before.Size()))
		harness.Run(t, "trash", "purge", "--yes", storage+"/m.2")
		u.doveadm(t, "force-resync", "-u", u.name, "INBOX")
		wantOutput(t, true, namedByFile, args...)
	})
	t.Run("an earlier file is moved away", func(t *testing.T) {
		u, storage, args := s.mdboxUserWithBackup(t)
		lockFile(t, storage+"/m.1", func() { save(t, u, "lost") })
		lockFile(t, storage+"/m.2", func() { purge(t, u) })
		ok(t, "moving the file", os.Rename(storage+"/m.2", u.home+"/secret"))
		u.doveadm(t, "force-resync", "-u", u.name, "INBOX")
		wantOutput(t, true, namedByFile+" "+storage+"/m.2", args...)
	})
}
