package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// backupResult is the output of `pillarbox backup`.
type backupResult struct {
	Time  time.Time
	Bytes int64
	Added int64 `json:"added_bytes"`
}

// backUpUnderLoad fills the site, writes two backups, ships it, and records what it holds in the end.
// The first backup and the first checkpoint of the shipper are held up, so that every event falls within them.
func (s *protectedSite) backUpUnderLoad(t *testing.T) {
	load := s.newLoad(t)
	load.seed(t)
	stop := load.start(t)
	defer stop()

	args := slices.Concat([]string{"backup", "--to", s.offsite, "--format", "json"}, s.backupArgs)
	var stdout bytes.Buffer
	cmd := exec.Command(harness.Binary(t), args...)
	cmd.Stdout = &stdout
	backup := harness.Daemon(t, cmd)
	if s.cluster != nil {
		s.disturbFirstCopies(t, backup, load)
	}
	backup.Await("the backup uploads", s.uploads.reached.Load)
	s.tier(t, vaultDomain, "cloud") // frees chunks that the backup is about to read
	load.await(t)
	harness.Run(t, "reload", s.mail)
	load.await(t)
	s.uploads.open()
	if err := backup.Wait(); err != nil {
		t.Fatalf("the first backup: %v\n%s", err, backup.Log())
	}
	if !strings.Contains(backup.Log(), "starting the backup") {
		t.Errorf("the backup did not log its start:\n%s", backup.Log())
	}
	first := decode[backupResult](t, stdout.String())
	s.awaitShipped(t)
	load.await(t)
	stop()

	s.wantEveryKind(t)
	s.flush(t)
	s.firstBackup, s.files, s.quotas = first.Time, readTree(t, s.mail), s.listQuotas(t)
	second := decode[backupResult](t, harness.Run(t, args...))
	if second.Added == 0 || second.Added >= second.Bytes {
		t.Errorf("the second backup is not incremental: %+v after %+v", second, first)
	}
	s.awaitShipped(t)
	t.Logf("%d messages, %d entries, %d files in the trash; backups %+v and %+v", len(s.delivered), len(s.files), len(s.trashed), first, second)
}

// disturbFirstCopies starts the shipper. While it and the backup have a part of the
// cluster, mail is tiered, groups split, the mount reloads and a leader dies.
func (s *protectedSite) disturbFirstCopies(t *testing.T, backup *harness.Process, load *siteLoad) {
	const part = 700 << 10 // of over 2 MiB, after about 200 KiB of settings and certificates
	backup.FreezeWhen("the backup has begun to copy", s.uploads.reached.Load)
	s.shipper = harness.Daemon(t, exec.Command(harness.Binary(t), append([]string{"ship", "--conf", s.client, "--data", s.shipDir}, s.access()...)...))
	s.shipper.FreezeWhen("the shipper has begun to copy", func() bool { return s.shipper.IO().Read > part })
	if strings.Contains(s.shipper.Log(), "checkpoint uploaded") {
		t.Fatal("the first checkpoint ended before the test could hold it")
	}
	s.tier(t, archiveDomain, "cold")
	harness.Run(t, "reload", s.mail)
	load.await(t)

	groups := func() int {
		return decode[struct{ PGs int }](t, s.admin(t, "pool", "get", "meta", "--format", "json")).PGs
	}
	before := groups()
	s.admin(t, "pool", "set", "meta", "pgs", fmt.Sprint(before+4))
	harness.Eventually(t, "groups split", func() bool { return groups() > before })

	id := s.where(t, accountOf(plainDomain)).Meta.OSDs[0]
	leader := s.cluster.OSDs[id]
	leader.Kill()
	backup.Thaw()
	s.shipper.Thaw()
	harness.Eventually(t, "the leader is marked down", func() bool { _, up := s.cluster.Status(); return !up[id] })
	s.cluster.OSDs[id] = harness.Daemon(t, exec.Command(leader.Cmd.Path, leader.Cmd.Args[1:]...))
	load.await(t)
}

// tier moves the seeded mail of a domain to a pool.
func (s *protectedSite) tier(t *testing.T, domain, pool string) {
	t.Helper()
	args := []string{"tier", "set", "--yes", filepath.Join(s.mail, domain), pool, "90d"}
	if s.cluster != nil {
		args = append(args, s.store...)
	}
	harness.Run(t, args...)
	for _, path := range s.seeded[domain] {
		harness.Eventually(t, path+" is in pool "+pool, func() bool { return s.where(t, path).Extents[0].Place.Pool == pool })
	}
}

// siteLoad delivers real mail through Dovecot's LMTP, deletes some of it, and creates
// and removes accounts. While it runs, it owns the site's delivered and trashed.
type siteLoad struct {
	*protectedSite
	lmtp   *transfer
	corpus []mailset.Message
	rounds atomic.Int64
	hurry  chan struct{} // ends the pause between two rounds
}

func (s *protectedSite) newLoad(t *testing.T) *siteLoad {
	t.Helper()
	lmtp, err := dialTransfer(address(startDovecot(t, s.site).lmtp), "LHLO")
	ok(t, "connecting by LMTP", err)
	return &siteLoad{protectedSite: s, lmtp: lmtp, corpus: loadMail(t, 1000), hurry: make(chan struct{})}
}

// deliver sends the next message. Every seventh has a large attachment.
func (l *siteLoad) deliver(domain string) error {
	i := len(l.delivered)
	m := l.corpus[i%len(l.corpus)]
	if i%7 == 0 {
		m.Raw = bytes.Clone(m.Stored())
		for line := 0; len(m.Raw) < 100_000; line++ {
			m.Raw = fmt.Appendf(m.Raw, "%x\n", sha256.Sum256(fmt.Append(nil, i, line)))
		}
	}
	l.delivered = append(l.delivered, m)
	return l.lmtp.send(sender(i), userOf(domain), m.Wire())
}

// messages lists a domain's mail, relative to the mount point.
func (l *siteLoad) messages(domain string) ([]string, error) {
	paths, err := filepath.Glob(filepath.Join(l.mail, accountOf(domain), "Maildir/new/*"))
	for i := range paths {
		paths[i] = strings.TrimPrefix(paths[i], l.mail+"/")
	}
	return paths, err
}

// seed gives each domain mail that is a year old, and so is due for tiering.
func (l *siteLoad) seed(t *testing.T) {
	t.Helper()
	old := time.Now().AddDate(-1, 0, 0)
	for _, domain := range l.domains {
		for range 21 {
			ok(t, "delivering", l.deliver(domain))
		}
		paths, err := l.messages(domain)
		ok(t, "listing the mail", err)
		for _, path := range paths {
			ok(t, "dating a message back", os.Chtimes(filepath.Join(l.mail, path), old, old))
		}
		l.seeded[domain] = paths
	}
	// Small mail in many placement groups makes the first copies last.
	for i := range 40 {
		dir := filepath.Join(l.mail, plainDomain, fmt.Sprint("idle", i))
		mkdir(t, dir, vmailID, 0o700)
		ok(t, "writing a message", writeSynced(dir+"/message", l.delivered[i/7*7].Raw[:50_000+i]))
	}
	l.flush(t)
}

// start runs rounds until stop, which returns when Dovecot has closed the accounts.
func (l *siteLoad) start(t *testing.T) (stop func()) {
	stopped := make(chan struct{})
	var task sync.WaitGroup
	task.Go(func() {
		for n := 0; ; n++ {
			if err := l.round(n); err != nil {
				t.Errorf("round %d of the load: %v", n, err)
				return
			}
			l.rounds.Add(1)
			select {
			case <-stopped:
				return
			case <-l.hurry:
			case <-time.After(harness.Soak(2*time.Second, 300*time.Millisecond)):
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopped)
		task.Wait()
		if err := errors.Join(l.lmtp.ask(221, "QUIT"), l.lmtp.Close()); err != nil {
			t.Errorf("ending the LMTP session: %v", err)
		}
	})
}

// await waits for a round that begins after the call.
func (l *siteLoad) await(t *testing.T) {
	t.Helper()
	n := l.rounds.Load()
	harness.Eventually(t, "the load continues", func() bool {
		select {
		case l.hurry <- struct{}{}: // also starts a round for the step that follows
		default:
		}
		return l.rounds.Load() > n+1 || t.Failed()
	})
	if t.Failed() {
		t.FailNow()
	}
}

// round delivers to every domain and creates an account. Every third round also deletes both.
func (l *siteLoad) round(n int) error {
	deletes := n%3 == 0
	for _, domain := range l.domains {
		if err := l.deliver(domain); err != nil {
			return err
		}
		if !deletes {
			continue
		}
		paths, err := l.messages(domain)
		if paths = slices.DeleteFunc(paths, func(p string) bool { return slices.Contains(l.seeded[domain], p) }); err != nil || len(paths) == 0 {
			return errors.Join(fmt.Errorf("%s has no new mail", domain), err)
		}
		if err := l.trash(paths[0]); err != nil {
			return err
		}
	}
	account := filepath.Join(l.domains[n%len(l.domains)], fmt.Sprint("new", n))
	dir := filepath.Join(l.mail, account)
	err := errors.Join(os.Mkdir(dir, 0o700), writeSynced(dir+"/message", l.delivered[len(l.delivered)-1].Raw))
	if err != nil || !deletes {
		return err
	}
	return errors.Join(l.trash(account+"/message"), os.Remove(dir))
}

func (l *siteLoad) trash(path string) error {
	b, err := os.ReadFile(filepath.Join(l.mail, path))
	l.trashed[path] = sha256.Sum256(b)
	return errors.Join(err, os.Remove(filepath.Join(l.mail, path)))
}

// TestBackupOutlivesReload interrupts a single node's backup. A stop fails it with the cause, and a reload does not.
func TestBackupOutlivesReload(t *testing.T) {
	if plain() {
		t.Skip("a plain directory has no backups")
	}
	s := newProtectedSite(t)
	s.node = harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	mkdir(t, filepath.Join(s.node.Mount, fullAccount), 0, 0o700)
	body := make([]byte, 100_000)
	_, _ = rand.Read(body) // never fails
	ok(t, "writing a message", writeSynced(filepath.Join(s.node.Mount, fullAccount, "message"), body))
	startBackup := func() *harness.Process {
		s.uploads.reached.Store(false)
		p := harness.Daemon(t, exec.Command(harness.Binary(t), "backup", "--data", s.node.Data, "--key-file", s.keys, "--to", s.offsite))
		p.Await("the backup uploads", s.uploads.reached.Load)
		return p
	}

	backup := startBackup()
	s.node.Term()
	if err := backup.Wait(); backup.Cmd.ProcessState.ExitCode() != 1 || !strings.Contains(backup.Log(), "stop of the store interrupted the backup") {
		t.Errorf("a backup during a stop ended with %v", err)
	}
	s.node.Restart()
	backup = startBackup()
	harness.Run(t, "reload", s.node.Mount)
	s.uploads.open()
	ok(t, "a backup during a reload", backup.Wait())
	s.files = readTree(t, filepath.Join(s.node.Mount, fullAccount))
	to := t.TempDir()
	s.run(t, "rebuild", "--from", s.offsite, "--account", fullAccount, "--to", to)
	wantTree(t, to, s.files)
}
