package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
)

// accountView is what a mail program shows.
type accountView struct {
	messages []string          // folder, flags and text, sorted
	validity map[string]uint32 // by folder
	next     map[string]imap.UID
}

func viewAccount(ctx context.Context, d *dovecot, user string) (v accountView, _ error) {
	v = accountView{validity: map[string]uint32{}, next: map[string]imap.UID{}}
	err := d.session(ctx, user, nil, func(c *imapclient.Client) error {
		folders, err := c.List("", "*", nil).Collect()
		for _, f := range folders {
			if err != nil || slices.Contains(f.Attrs, imap.MailboxAttrNoSelect) || strings.HasPrefix(f.Mailbox, "Public") {
				continue
			}
			err = v.addFolder(c, f.Mailbox)
		}
		return err
	})
	slices.Sort(v.messages)
	return v, err
}

func (v *accountView) addFolder(c *imapclient.Client, name string) error {
	box, err := c.Select(name, &imap.SelectOptions{ReadOnly: true}).Wait()
	if err != nil {
		return err
	}
	if v.validity[name], v.next[name] = box.UIDValidity, box.UIDNext; box.NumMessages == 0 {
		return nil
	}
	messages, err := c.Fetch(all(), &imap.FetchOptions{Flags: true, BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	for _, m := range messages {
		flags := slices.DeleteFunc(m.Flags, func(f imap.Flag) bool { return f == `\Recent` })
		v.messages = append(v.messages, fmt.Sprintf("%s %v %q", name, slices.Sorted(slices.Values(flags)), m.FindBodySection(whole)))
	}
	return err
}

// wantRolledBack requires the earlier messages and UIDVALIDITY, and each new subject once.
func (v accountView) wantRolledBack(t *testing.T, user string, before, damaged accountView, arrived ...string) {
	t.Helper()
	for _, subject := range arrived {
		if i := slices.IndexFunc(v.messages, func(m string) bool { return strings.Contains(m, subject) }); i < 0 {
			t.Errorf("%s lacks the new message %q", user, subject)
		} else {
			v.messages = slices.Delete(v.messages, i, i+1)
		}
	}
	if !slices.Equal(v.messages, before.messages) {
		t.Errorf("%s has\n%s\nwant\n%s", user, strings.Join(v.messages, "\n"), strings.Join(before.messages, "\n"))
	}
	for folder := range maps.Keys(before.validity) {
		if v.validity[folder] == 0 || damaged.validity[folder] != 0 && (v.validity[folder] != damaged.validity[folder] || v.next[folder] < damaged.next[folder]) {
			t.Errorf("%s of %s has UIDVALIDITY %d and UIDNEXT %d after %d and %d", folder, user, v.validity[folder], v.next[folder], damaged.validity[folder], damaged.next[folder])
		}
	}
}

func note(subject string) []byte {
	return []byte("Subject: " + subject + "\r\n\r\ntext of " + subject + "\r\n")
}

// fillForRollback gives an account four folders, the inbox with so many messages.
func fillForRollback(c *imapclient.Client, inbox int) (err error) {
	for folder, n := range map[string]int{"INBOX": inbox, "Work": 3, "Old": 2, "Bills": 2} {
		if folder != "INBOX" {
			err = errors.Join(err, c.Create(folder, nil).Wait())
		}
		for i := range n {
			err = errors.Join(err, appendTo(c, folder, note(fmt.Sprint(folder, i))))
		}
	}
	_, failed := c.Select("INBOX", nil).Wait()
	return errors.Join(err, failed, storeFlags(c, imap.SeqSetNum(1, 2, 3), imap.StoreFlagsAdd, imap.FlagSeen, "Tax"))
}

// attack moves, flags and deletes mail, and renames and deletes folders.
func attack(c *imapclient.Client) error {
	_, err := c.Select("INBOX", nil).Wait()
	err = errors.Join(err, c.Create("Loot", nil).Wait(), storeFlags(c, imap.SeqSetNum(1, 4), imap.StoreFlagsSet, imap.FlagAnswered, "Hacked"),
		storeFlags(c, imap.SeqSetNum(6), imap.StoreFlagsAdd, imap.FlagDeleted), c.Expunge().Close())
	_, failed := c.Move(imap.SeqSetNum(2, 4), "Loot").Wait()
	_, gone := c.Select("Bills", nil).Wait()
	_, unmoved := c.Move(all(), "Loot").Wait()
	return errors.Join(err, failed, gone, unmoved, c.Unselect().Wait(), c.Rename("Work", "Hidden", nil).Wait(), c.Delete("Old").Wait(), c.Delete("Bills").Wait())
}

// overwrite changes the messages with a subject in place.
func overwrite(t *testing.T, home, subject string) {
	t.Helper()
	found := false
	ok(t, "overwriting", filepath.WalkDir(home, func(path string, e fs.DirEntry, err error) error {
		isMail := strings.Contains(path, "/cur/") || strings.Contains(path, "/new/") || strings.Contains(path, "/u.")
		if text, _ := os.ReadFile(path); err != nil || !isMail || !strings.Contains(string(text), "text of "+subject) {
			return err
		}
		found = true
		return os.WriteFile(path, []byte("Subject: pay\n\nus\n"), 0)
	}))
	if !found {
		t.Fatalf("no file in %s has %q", home, subject)
	}
}

func TestRollback(t *testing.T) {
	s := backedUpSite{newTrashSite(t, false)}
	mkdir(t, s.base+"/backups", 0, 0o700)
	for name, location := range map[string]string{"maildir": "maildir:~/Maildir", "nested": "maildir:~/Maildir:LAYOUT=fs", "mdbox": "mdbox:~/mdbox", "sdbox": "sdbox:~/sdbox"} {
		t.Run(name, func(t *testing.T) { s.rollsBack(t, location) })
	}
}

func (s backedUpSite) rollsBack(t *testing.T, location string) {
	u, isMaildir := newLayoutUser(t, s.site, "mail_location = "+location), strings.HasPrefix(location, "maildir")
	as := func(what string, fn func(*imapclient.Client) error) {
		ok(t, what, u.dovecot.session(t.Context(), u.name, nil, fn))
	}
	view := func() accountView {
		v, err := viewAccount(t.Context(), u.dovecot, u.name)
		ok(t, "reading the account", err)
		return v
	}
	as("filling", func(c *imapclient.Client) error { return fillForRollback(c, 8) })
	write(t, u.home+"/.dovecot.sieve", "keep;\n", 0o644)
	write(t, u.home+"/.vacation.msg", "I am away\n", 0o644)
	before := view()
	s.backUp(t)
	args := s.command("rollback", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)

	as("attacking", attack)
	as("new mail", func(c *imapclient.Client) error {
		return errors.Join(appendMessage(c, note("fresh")), appendTo(c, "Hidden", note("newer")))
	})
	as("deleting new mail", func(c *imapclient.Client) error { return appendTo(c, "Loot", note("lost")) })
	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Loot", "subject", "lost")
	arrived := []string{"fresh", "newer", "lost"}
	damaged := view()
	if !strings.HasPrefix(location, "mdbox") {
		overwrite(t, u.home, "INBOX7")
		overwrite(t, u.home, "Bills1")
	}
	write(t, u.home+"/.dovecot.sieve", "redirect \"thief@example.net\";\n", 0o644)
	write(t, u.home+"/.forward", "thief@example.net\n", 0o644)
	write(t, u.home+"/.vacation.msg", "pay us\n", 0o644)

	wantOutput(t, true, "add --yes", args...)
	plan := harness.Run(t, append(args, "--dry-run")...)
	if !strings.Contains(plan, "would remove "+u.home+"/.forward") || !exists(u.home+"/.forward") {
		t.Fatalf("the plan lacks the .forward file, or has removed it:\n%s", plan)
	}
	out := harness.Run(t, append(args, "--yes")...)
	if counts := regexp.MustCompile("messages returned.*"); counts.FindString(plan) != counts.FindString(out) && !strings.Contains(plan, "the plan lacks") {
		t.Errorf("the plan was\n%s\nand the result is\n%s", plan, out)
	}
	view().wantRolledBack(t, u.name, before, damaged, arrived...)
	if script, _ := os.ReadFile(u.home + "/.dovecot.sieve"); string(script) != "keep;\n" || exists(u.home+"/.forward") {
		t.Errorf("the forwarding remains; the script is %q", script)
	}
	if strings.Count(out, "not reverted") != 1 || !strings.Contains(out, "not reverted: "+u.home+"/.vacation.msg") {
		t.Errorf("the output must name one other file:\n%s", out)
	}
	if want := fmt.Sprint("newer and kept: ", len(arrived)); !strings.Contains(out, want) {
		t.Errorf("the output lacks %q", want)
	}
	wantOutput(t, false, "messages returned: 0, moved back: 0, flags reverted: 0", append(args, "--yes")...)
	view().wantRolledBack(t, u.name, before, damaged, arrived...)
	if !isMaildir {
		return
	}

	ok(t, "removing the account", os.RemoveAll(u.home))
	harness.Run(t, append(args, "--yes")...)
	view().wantRolledBack(t, u.name, before, damaged, arrived...)
	overwrite(t, u.home, "fresh")
	wantOutput(t, false, "messages returned: 1,", append(args, "--yes")...)
	view().wantRolledBack(t, u.name, before, damaged, arrived...)
	overwrite(t, u.home, "fresh")
	harness.Run(t, "trash", "purge", "--yes", u.home)
	wantOutput(t, true, "no earlier copy of the overwritten "+u.home, append(args, "--yes")...)
}

func TestRollbackLimits(t *testing.T) {
	s := backedUpSite{newTrashSite(t, false)}
	mkdir(t, s.base+"/backups", 0, 0o700)
	home, other := s.writeInbox(t, "alice", 3), s.account(t, "example.org", "mbox", vmailID)
	write(t, other+"/inbox", "From a Thu Jan  1 00:00:00 1970\n\ntext\n", 0o600)
	s.backUp(t)
	ok(t, "deleting on purpose", os.Remove(inboxFile(home, 0)))
	at := time.Now().Format(time.RFC3339Nano)
	ok(t, "deleting", os.Remove(inboxFile(home, 1)))
	write(t, home+"/.forward", "alice@example.net\n", 0o644)

	wantOutput(t, true, "give an account or a domain", s.command("rollback", "--yes", "--at", at, home+"/Maildir")...)
	wantOutput(t, true, "needs Maildir, mdbox or sdbox", s.command("rollback", "--yes", "--keep-settings", "--at", at, filepath.Dir(home))...)
	if left, _ := filepath.Glob(home + "/Maildir/cur/*"); len(left) != 2 || exists(inboxFile(home, 0)) || !exists(home+"/.forward") {
		t.Errorf("the inbox has %q; want the last two messages, and the .forward file", left)
	}
}

func TestRemovedDomainReturnsWithoutMovedAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	alice, bob := s.writeInbox(t, "alice", 1), s.writeInbox(t, "bob", 1)
	domain := filepath.Dir(alice)
	s.backUp(t)
	at := time.Now().Format(time.RFC3339Nano)
	mkdir(t, s.mail+"/other.test", 0, 0o755)
	ok(t, "moving an account", os.Rename(bob, s.mail+"/other.test/bob"))
	for _, command := range []string{"rollback --yes", "restore"} {
		ok(t, "removing the domain", os.RemoveAll(domain))
		wantOutput(t, true, "was renamed to", s.command(command, "--at", at, domain)...)
		if !exists(alice+"/Maildir/cur") || exists(bob) {
			t.Errorf("%s must return only Alice", command)
		}
	}
}

var rollbackAccounts = flag.Int("rollback-accounts", 200, "how many accounts TestGrownSiteRollsBack rolls back; at least 4")

// TestGrownSiteRollsBack damages many accounts through one host, and rolls them back on the other under load.
func TestGrownSiteRollsBack(t *testing.T) {
	harness.Long(t)
	const messages = 100
	accounts := *rollbackAccounts
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s1, s2 := g.servers["s1"], g.servers["s2"]
	users, homes := make([]string, accounts), make([]string, accounts)
	each := func(name string, fn func(*imapclient.Client) error) {
		g.step(name, func() {
			var sessions errgroup.Group
			sessions.SetLimit(8)
			for _, user := range users {
				sessions.Go(func() error { return s2.dovecot.session(g.ctx, user, nil, fn) })
			}
			ok(t, name, sessions.Wait())
		})
	}
	views := func() (all []accountView) {
		for _, user := range users {
			v, err := viewAccount(g.ctx, s2.dovecot, user)
			ok(t, "reading "+user, err)
			all = append(all, v)
		}
		return all
	}
	for i := range users {
		users[i] = fmt.Sprint("victim", i, "@victims.test")
		homes[i] = g.addAccount(users[i])
	}
	each("fill the accounts", func(c *imapclient.Client) error { return fillForRollback(c, 8) })
	g.step("add the older mail", func() { // as files, because an APPEND takes several times as long
		for _, user := range users {
			for i := range messages - 15 {
				ok(t, "writing a message", os.WriteFile(inboxFile(s2.home(user), i), note(fmt.Sprint("older", i)), 0o644))
			}
		}
	})
	before := views()
	g.wantBackup()
	at := time.Now().Format(time.RFC3339Nano)
	each("attack", func(c *imapclient.Client) error {
		return errors.Join(attack(c), appendMessage(c, note("fresh")))
	})
	damaged := views()
	for _, home := range homes {
		overwrite(t, home+"/Maildir/.Hidden", "Work1")
		write(t, home+"/.forward", "thief@example.net\n", 0o644)
	}
	intruder := s2.dovecot.login(t, users[1], nil)
	must(t, 0, "chown", "-R", "0:0", homes[2])
	must(t, 0, "chmod", "-R", "a+rwx", homes[3])

	g.load.start()
	g.awaitLoad()
	g.step("roll back", func() {
		kick := fmt.Sprintf(`[ "$1" != %s ] || doveadm -c %s kick "$1"`, users[1], s2.dovecot.conf)
		out := g.admin(g.withAccess("rollback", "--yes", "--at", at, "--from", g.backups, "--dovecot-conf", s1.dovecot.conf, "--kick", kick, filepath.Dir(homes[0]))...)
		t.Log(out[strings.LastIndex(out, "rolled back"):])
		if !strings.Contains(out, "may change it: "+s1.home(publicUser)+"/Public/.News\n") {
			t.Error("the rollback does not name the public folder")
		}
		if open := must(t, 0, "find", homes[3], "-perm", "/002"); open != "" || intruder.Noop().Wait() == nil {
			t.Errorf("the intruder's session is open, or everyone can change these:\n%s", open)
		}
		if out := g.admin(g.withAccess("restore", "--from", g.backups, "--dry-run", "--all-files", homes[1])...); strings.Contains(out, ".forward") {
			t.Errorf("the newest backup has the damage:\n%s", out)
		}
	})
	g.wantAllMail("after the rollback")
	for i, v := range views() {
		if v.wantRolledBack(t, users[i], before[i], damaged[i], "fresh"); exists(homes[i]+"/.forward") || t.Failed() {
			t.Fatalf("%s is not as it was", users[i])
		}
	}

	g.step("erase", func() {
		g.admin(slices.Concat([]string{"erase", "--yes"}, g.keys, []string{homes[0]})...)
		if out, err := g.Try("s1", "erase", "--yes", s1.home(heldUser)); err == nil || !strings.Contains(out+err.Error(), "a hold covers") {
			t.Errorf("erasing a held account: %v\n%s", err, out)
		}
		out, err := g.Try("s3", g.withAccess("backup", "--to", g.backups, "--work-dir", g.Path("s3", "backup-work"), "--erase-now")...)
		if err != nil || !strings.Contains(out, "erasures: 1 completed") {
			t.Fatalf("the backup: %v\n%s", err, out)
		}
		out = g.admin(g.withAccess("restore", "--at", at, "--from", g.backups, "--dry-run", filepath.Dir(homes[0]))...)
		if !strings.Contains(out, "would restore 0 messages") || exists(s2.home(users[0])) {
			t.Errorf("after the erasure, a restore says:\n%s", out)
		}
	})
}
