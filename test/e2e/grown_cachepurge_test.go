package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"pillarbox/internal/core/maildir"
)

var cacheMismatch = regexp.MustCompile(
	`(?m)\w\(([^()\s]+@[^()\s]+)\).*Deleting corrupted cache: reset_id mismatch even after locking \(file_seq=(\d+) != reset_id=(\d+)\)$`)

type cacheVersion struct{ user, fileSeq string }

// cacheVersions has the Dovecot cache files that appeared in a round, before the frozen host woke up.
type cacheVersions map[cacheVersion]bool

// cacheFiles has the version of each cache file, by its path.
type cacheFiles map[string]cacheVersion

// watch begins a round. Call record before the thaw.
func (seen cacheVersions) watch(t *testing.T, healthy *grownServer, users []string) (record func()) {
	read := func() (cacheFiles, string) {
		files := cacheFiles{}
		for _, user := range users {
			ok(t, "reading the caches of "+user, files.readHeaders(user, healthy.home(user)))
		}
		log, err := os.ReadFile(healthy.dovecot.log)
		ok(t, "reading Dovecot's log", err)
		return files, string(log)
	}
	before, earlier := read()
	return func() {
		now, log := read()
		seen.addNew(before, now, log[len(earlier):])
	}
}

// addNew also takes the caches that Dovecot has deleted already. It leaves out those from before the round.
func (seen cacheVersions) addNew(before, now cacheFiles, log string) {
	for path, v := range now {
		seen[v] = seen[v] || before[path] != v
	}
	gone := cacheVersions{}
	for path, v := range before {
		gone[v] = gone[v] || now[path] != v
	}
	for _, m := range cacheMismatch.FindAllStringSubmatch(log, -1) {
		v := cacheVersion{m[1], m[2]}
		seen[v] = seen[v] || !gone[v]
	}
}

func (files cacheFiles) readHeaders(user, home string) error {
	const fileSeqAt = 8
	return filepath.WalkDir(home+"/", func(path string, e fs.DirEntry, err error) error {
		var cache []byte
		switch {
		case err != nil:
		case e.IsDir() && maildir.IsMessagePart(e.Name()):
			return fs.SkipDir
		case e.Name() == "dovecot.index.cache":
			cache, err = os.ReadFile(path)
		}
		if len(cache) >= fileSeqAt+4 {
			files[path] = cacheVersion{user, fmt.Sprint(binary.NativeEndian.Uint32(cache[fileSeqAt:]))}
		}
		if errors.Is(err, fs.ErrNotExist) { // the load continues
			return nil
		}
		return err
	})
}

// isInterruptedPurge reports whether a freeze has left a cache file one version ahead of its index.
// Dovecot renames the new file before it logs that version, so a process that is killed there leaves
// the same on ext4. A file that appears only after the freeze is a late rename of the fenced host.
func (seen cacheVersions) isInterruptedPurge(line string) bool {
	m := cacheMismatch.FindStringSubmatch(line)
	if m == nil {
		return false
	}
	index, err := strconv.Atoi(m[3])
	return err == nil && m[2] == strconv.Itoa(index+1) && seen[cacheVersion{m[1], m[2]}]
}

func TestOnlyANewerCacheFromAFreezeIsAnInterruptedPurge(t *testing.T) {
	s := newSite(t)
	home := s.account(t, "example.org", "alice", vmailID)
	d := startDovecot(t, s)
	inject(t, d.lmtp, "LHLO", 1, loadMail(t, 1), func(int) string { return largeUser })
	d.doveadm(t, "fetch", "-u", largeUser, "hdr.subject", "all")
	header := regexp.MustCompile(`file_seq \.+ = (\d+)`).FindStringSubmatch(d.doveadm(t, "dump", "-t", "index", home+"/Maildir"))
	if header == nil {
		t.Fatal("Dovecot has written no cache")
	}
	seq, err := strconv.Atoi(header[1])
	ok(t, "parsing the cache's version", err)
	files := cacheFiles{}
	ok(t, "reading the caches", files.readHeaders(largeUser, home))
	for i, c := range []struct {
		before, now  cacheFiles
		logged       bool // before the thaw
		user         string
		cache, index int
		want         bool
	}{
		{nil, files, false, largeUser, seq, seq - 1, true},
		{nil, nil, true, largeUser, seq, seq - 1, true},
		{files, files, false, largeUser, seq, seq - 1, false},
		{files, nil, true, largeUser, seq, seq - 1, false},
		{nil, files, false, largeUser, seq, seq + 1, false},
		{nil, files, false, largeUser, seq + 1, seq, false},
		{nil, files, false, mdboxUser, seq, seq - 1, false},
	} {
		line := fmt.Sprintf("imap(%s)<1><a>: Error: Mailbox INBOX: Deleting corrupted cache: reset_id mismatch even after locking (file_seq=%d != reset_id=%d)",
			c.user, c.cache, c.index)
		seen, log := cacheVersions{}, ""
		if c.logged {
			log = line
		}
		if seen.addNew(c.before, c.now, log); seen.isInterruptedPurge(line) != c.want {
			t.Errorf("case %d: %s: want %v", i, line, c.want)
		}
	}
}
