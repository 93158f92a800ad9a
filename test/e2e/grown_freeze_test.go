package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

var freezes = flag.Int("freezes", 3, "how often TestGrownSiteFreezes freezes a mail host")

// indexDamage matches what Dovecot logs when it finds or repairs a damaged index.
var indexDamage = regexp.MustCompile(`(?im)^.*(corrupt|garbage|fsck|rebuilding|broken file|shrank|indexid).*$`)

// An mdbox delivery that stops between its writes to two indexes makes Dovecot rebuild them from
// their intact contents. That also happens on a local disk, if the process is killed there.
const interruptedDelivery = "Inconsistency in map index"

var mdboxRebuild = regexp.MustCompile(`Warning: (fscking index file \S+/dovecot\.map\.index|mdbox \S+: rebuilding indexes)$`)

// After a refused append, a process continues with a copy of the log in its memory. It has already
// advanced an offset, and complains about that copy.
var (
	refusedAppend    = regexp.MustCompile(`(write_full|fdatasync)\(\) failed with file \S+\.log: `)
	privateLogDamage = regexp.MustCompile(`Invalid offset: .*min_file_offset|corrupted, indexid=0|fscking index file \(in-memory index\)`)
)

// A process that cannot open, read or replace a Maildir's index also continues with a copy in its memory. Dovecot names
// an index "(in-memory index)" only after it has dropped the directory, so a fsck under that name writes no file.
// It never does that with the indexes of a dbox. The fsck of a stored index has the file's path, and is damage.
var (
	refusedIndexFile = regexp.MustCompile(`Error: .*/dovecot\.(list\.)?index\S*( failed)?: (Resource temporarily unavailable|Stale file handle|Input/output error)`)
	privateFsck      = regexp.MustCompile(`fscking index file \(in-memory index\)$|Index \(in-memory index\): .* - fscking `)
)

// privateDamage returns the lines in which refused processes complain about the indexes in their own memory.
func privateDamage(log string) []string {
	return slices.Concat(linesAfter(log, refusedAppend, privateLogDamage), linesAfter(log, refusedIndexFile, privateFsck))
}

var dovecotErrors = regexp.MustCompile(`(?m)^.*(Warning|Error|Panic|Fatal): .*$`)

// TestGrownSiteFreezes freezes a busy mail host until the other one has worked in its accounts.
// In every second round the host first has the accounts to itself, so that it loses write-behind changes.
func TestGrownSiteFreezes(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	defer func() {
		for _, s := range g.mailHosts() {
			log, err := os.ReadFile(s.dovecot.log)
			ok(t, "reading Dovecot's log", err)
			lines := dovecotErrors.FindAllString(strings.ReplaceAll(string(log), s.mail, ""), -1)
			t.Logf("the last errors of dovecot.%s:\n%s", s.name, strings.Join(lines[max(0, len(lines)-200):], "\n"))
		}
	}()
	var folders []*flaggedFolder
	for _, user := range []string{largeUser, mdboxUser} {
		folders = append(folders, newFlaggedFolder(g, user))
	}
	appended := newAppendedFolder(g)
	indexes := indexWatch{g: g, checked: map[string]int{}, caches: cacheVersions{}}
	for round := range *freezes {
		g.step(fmt.Sprint("freeze ", round+1), func() { g.freezeUnderLoad(folders, appended, indexes.caches, round) })
		appended.wantAppended(g.servers["s1"])
		indexes.wantIntact()
		for _, s := range g.mailHosts() {
			for _, f := range folders {
				f.wantFlags(s)
			}
		}
	}
	g.awaitLoad()
	g.allowRebuildCopies()
	g.wantAllMail("after the freezes")
	indexes.wantIntact()
	for _, s := range g.mailHosts() {
		if strings.Contains(g.find("mount."+s.name).Log(), "mapped for writing") {
			t.Errorf("mount.%s warns of Dovecot's mappings", s.name)
		}
	}
	t.Logf("kicks: %d; rollbacks: %d; interrupted mdbox deliveries: %d; the load:\n%v",
		len(kicks(g.find("mount.s2").Log())), strings.Count(g.find("mount.s2").Log(), "uncommitted changes were lost"), indexes.interrupted, g.load)
}

func (g *grownSite) freezeUnderLoad(folders []*flaggedFolder, appended *appendedFolder, caches cacheVersions, round int) {
	healthy, paused := g.servers["s1"], g.servers["s2"]
	mark := func(s *grownServer, uid imap.UID) {
		for _, f := range folders {
			f.mark(s, uid, round)
		}
	}
	alone := round%2 == 0
	if alone {
		g.load.stop()
	}
	ctx, cancel := context.WithCancel(g.ctx)
	var togglers sync.WaitGroup
	defer togglers.Wait()
	defer cancel()
	recordCaches := caches.watch(g.t, healthy, append(g.ledger.users(), appended.user))
	mark(paused, markedBefore)
	for _, f := range folders {
		togglers.Go(func() { f.toggle(ctx, paused) })
	}
	time.Sleep(4 * time.Second) // the healthy host releases the accounts that it does not use
	for _, f := range folders {
		g.deliver(paused.name, f.user, smallLetter) // commits the marks, and leaves the index open in LMTP
	}
	for _, s := range g.mailHosts() {
		togglers.Go(func() { appended.keepAppending(ctx, s) })
	}
	time.Sleep(2 * time.Second)
	if alone {
		g.Net.Part(paused.name) // or the kernel would still send the last changes
		time.Sleep(100 * time.Millisecond)
	}
	func() {
		defer g.freeze(paused.name)()
		defer g.Net.Heal()
		g.load.start()
		mark(healthy, markedDuring)
		for _, f := range folders {
			g.deliver(healthy.name, f.user, smallLetter)
		}
		recordCaches()
	}()
	time.Sleep(3 * time.Second) // the woken sessions continue
	mark(paused, markedAfter)
}

// freeze stops every process of a server, as the pause of a virtual machine does.
func (g *grownSite) freeze(server string) (thaw func()) {
	var pids []int
	signal := func(pid int, sig syscall.Signal) {
		if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
			g.t.Errorf("%v for process %d: %v", sig, pid, err)
		}
	}
	for _, d := range g.findAll(server) {
		pids = append(pids, d.Pid())
	}
	for i := 0; i < len(pids); i++ {
		signal(pids[i], syscall.SIGSTOP)
		pids = append(pids, childProcesses(pids[i])...)
	}
	return func() {
		for _, pid := range slices.Backward(pids) {
			signal(pid, syscall.SIGCONT)
		}
	}
}

func childProcesses(parent int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent)) // the pattern is valid
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// indexWatch reads the logs of Dovecot on all mail hosts.
type indexWatch struct {
	g           *grownSite
	checked     map[string]int // bytes of each host's log
	caches      cacheVersions
	interrupted int  // mdbox deliveries
	rebuildDue  bool // no rebuild has followed the last of them yet
	rebuilding  bool // the last check has seen a rebuild
}

// wantIntact checks the lines that were logged since the last call.
func (w *indexWatch) wantIntact() {
	w.g.t.Helper()
	var damage []string
	for _, s := range w.g.mailHosts() {
		text, err := os.ReadFile(s.dovecot.log)
		ok(w.g.t, "reading Dovecot's log", err)
		log := string(text)
		recent := log[w.checked[s.name]:]
		w.checked[s.name] = len(log)
		if n := strings.Count(recent, interruptedDelivery); n > 0 {
			w.interrupted, w.rebuildDue = w.interrupted+n, true
		}
		private := privateDamage(log)
		for _, line := range indexDamage.FindAllString(recent, -1) {
			if !slices.Contains(private, line) && !w.caches.isInterruptedPurge(line) {
				damage = append(damage, s.name+": "+line)
			}
		}
	}
	// A session that opens the mailbox during a rebuild starts another, so they can continue past a check.
	w.rebuilding = (w.rebuildDue || w.rebuilding) && slices.ContainsFunc(damage, mdboxRebuild.MatchString)
	if w.rebuilding {
		damage, w.rebuildDue = slices.DeleteFunc(damage, mdboxRebuild.MatchString), false
	}
	if len(damage) > 0 {
		w.g.t.Errorf("Dovecot reports a damaged index:\n%s", strings.Join(damage, "\n"))
	}
}

// The messages of a flaggedFolder, counted from its first UID.
const (
	markedBefore imap.UID = iota // by the paused host
	markedDuring                 // by the healthy host
	markedAfter                  // by the paused host
	toggled                      // all the time, so its last change may be lost
)

// flaggedFolder is an inbox with messages that the load leaves alone, and their acknowledged flags.
type flaggedFolder struct {
	g     *grownSite
	user  string
	first imap.UID
	flags map[imap.UID][]imap.Flag
}

func newFlaggedFolder(g *grownSite, user string) *flaggedFolder {
	f := &flaggedFolder{g: g, user: user, flags: map[imap.UID][]imap.Flag{}}
	letters := g.deliver("s1", user, slices.Repeat([]int{smallLetter}, int(toggled)+1)...)
	for _, m := range letters {
		g.ledger.expect(user, m, expectation{least: 1, most: 1}) // the load takes only letters with a folder
	}
	ok(g.t, "reading the UIDs", f.session(g.ctx, g.servers["s1"], func(c *imapclient.Client) error {
		inbox, err := readFolder(c, "INBOX", uint32(len(letters)))
		if err == nil {
			f.first = inbox.letters[0].uid
		}
		return err
	}))
	return f
}

func (f *flaggedFolder) session(ctx context.Context, s *grownServer, fn func(*imapclient.Client) error) error {
	return s.dovecot.session(ctx, f.user, nil, func(c *imapclient.Client) error {
		if _, err := c.Select("INBOX", nil).Wait(); err != nil {
			return err
		}
		return fn(c)
	})
}

// mustSession logs in again if a rebuild of the indexes ends the session. indexWatch checks the cause of each rebuild.
func (f *flaggedFolder) mustSession(what string, s *grownServer, fn func(*imapclient.Client) error) {
	reset := regexp.MustCompile(`imap\(` + regexp.QuoteMeta(f.user) + `\).*dbox-Mails/dovecot.index reset, view is now inconsistent`)
	what = fmt.Sprintf("%s for %s on %s", what, f.user, s.name)
	harness.Eventually(f.g.t, what+" succeeds", func() bool {
		before, err := os.Stat(s.dovecot.log)
		ok(f.g.t, "finding Dovecot's log", err)
		if err = f.session(f.g.ctx, s, fn); err == nil {
			return true
		}
		f.g.t.Logf("%s: %v", what, err)
		harness.Eventually(f.g.t, "a rebuild explains that error", func() bool {
			log, err := os.ReadFile(s.dovecot.log)
			return err == nil && reset.Match(log[before.Size():])
		})
		return false
	})
}

// mark gives a message the flags that spell the round's number in binary.
func (f *flaggedFolder) mark(s *grownServer, message imap.UID, round int) {
	flags := []imap.Flag{imap.FlagSeen}
	for bit, name := range []imap.Flag{imap.FlagFlagged, "work", imap.FlagAnswered, imap.FlagDraft} {
		if (round+1)>>bit&1 == 1 {
			flags = append(flags, name)
		}
	}
	f.mustSession("STORE", s, func(c *imapclient.Client) error {
		return storeFlags(c, imap.UIDSetNum(f.first+message), imap.StoreFlagsSet, flags...)
	})
	slices.Sort(flags)
	f.flags[f.first+message] = flags
}

// toggle changes a flag until ctx ends. Like a mail program, it keeps its session after a few errors.
func (f *flaggedFolder) toggle(ctx context.Context, s *grownServer) {
	const pause = 50 * time.Millisecond
	ops := []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel}
	for wait.Sleep(ctx, pause) == nil {
		_ = f.session(ctx, s, func(c *imapclient.Client) error { // a freeze may end the session
			for n, failures := 0, 0; failures < 5 && wait.Sleep(ctx, pause) == nil; n++ {
				if storeFlags(c, imap.UIDSetNum(f.first+toggled), ops[n%2], imap.FlagFlagged) != nil {
					failures++
				}
			}
			return nil
		})
	}
}

func (f *flaggedFolder) wantFlags(s *grownServer) {
	f.mustSession("FETCH FLAGS", s, func(c *imapclient.Client) error {
		for uid, want := range f.flags {
			found, err := c.Fetch(imap.UIDSetNum(uid), &imap.FetchOptions{UID: true, Flags: true}).Collect()
			if err != nil || len(found) != 1 {
				return errors.Join(err, fmt.Errorf("UID %d matches %d messages", uid, len(found)))
			}
			got := slices.DeleteFunc(found[0].Flags, func(name imap.Flag) bool { return name == `\Recent` })
			if slices.Sort(got); !slices.Equal(got, want) {
				f.g.t.Fatalf("on %s, UID %d of %s has %v, want %v", s.name, uid, f.user, got, want) // no rebuild explains that
			}
		}
		return nil
	})
}
