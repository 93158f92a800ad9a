package mailimport

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// The journal is a text file of lines "CRC32C PAYLOAD". Payloads:
//
//	pillarbox-import 1 "SRC" "DST"    the first line
//	F "PATH" SIZE MTIME STAMP         a file, message, symlink or hard link is in place
//	X "PATH" SIZE MTIME STAMP         as F, a hard link that had to become a copy
//	B "PATH" SIZE MTIME CRC32C        an mbox with these contents goes to the Maildir PATH
//	D "KEY" SIZE 0 0                  doveadm has imported a message; see letter.key
//	C "ACCOUNT" CODINGS 0 0           the account's messages are stored in these ways; see codings
//	R "NAME" 0 0 0                    the destination refused an extended attribute NAME
//	H "" COUNT 0 NONCE                the destination has this bookmark; see history.go
//	S                                 all above is on stable storage, names too
//
// PATH is relative to DST and quoted as in Go, MTIME in nanoseconds. A last
// line cut short is dropped. A SIZE of -1 says that the import has removed the file.
// STAMP is 0 until the contents are verified; see item.stamp.

// record is what the journal knows of a path.
type record struct {
	size, mtime int64
	crc         uint32
	kind        byte
	durable     bool // a line S follows
	line        int
}

// isFile reports whether the record is that of a file which the import has not removed.
func (r record) isFile() bool { return (r.kind == 'F' || r.kind == 'X') && r.size != removedSize }

type pathKey [16]byte

func keyOf(path string) (k pathKey) {
	sum := sha256.Sum256([]byte(path))
	copy(k[:], sum[:])
	return k
}

// How many records, and how long, go by without a sync.
const (
	syncRecords = 4000
	syncEvery   = 5 * time.Second
)

// journal remembers what is done. What it knew when opened is read without a
// lock; add and sync are safe for concurrent use.
type journal struct {
	known    map[pathKey]record
	messages map[pathKey]copies // by messageKey
	resumed  bool
	anchor   string   // the directory that has the bookmark
	history  *history // nil unless root imports into a Pillarbox mount

	mu     sync.Mutex // held while syncing, so that a line S covers all above it
	f      *os.File
	dirs   map[string]bool // with names newer than the last sync
	fresh  int
	synced time.Time
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readJournal opens the journal at path, and locks it. If there is none, it returns an empty one,
// which creates no file before begin.
func readJournal(path, src, dst, anchor string) (*journal, error) {
	j := &journal{anchor: anchor, known: map[pathKey]record{}, messages: map[pathKey]copies{}, dirs: map[string]bool{}}
	if unix.Access(path, unix.F_OK) != nil {
		return j, nil
	}
	return j, j.open(path, src, dst)
}

// begin prepares the journal for records.
func (j *journal) begin(path, src, dst string) error {
	if j.synced = time.Now(); j.f != nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("make the journal's directory: %w", err)
	}
	return j.open(path, src, dst)
}

func (j *journal) open(path, src, dst string) (err error) {
	if j.f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return fmt.Errorf("open the journal: %w", err)
	}
	defer func() {
		if err != nil {
			err, j.f = errors.Join(err, j.f.Close()), nil
		}
	}()
	if err := unix.Flock(int(j.f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("lock the journal %s, is another import running? %w", path, err)
	}
	head := fmt.Sprintf("pillarbox-import 1 %q %q", src, dst)
	if err := j.load(path, head); err != nil {
		return err
	}
	if err := j.checkHistory(path, src, j.anchor); err != nil || j.resumed {
		return err
	}
	if err := j.write(head); err != nil {
		return err
	}
	return syncPath(filepath.Dir(path))
}

// load reads the journal and cuts off a last line that is not whole.
func (j *journal) load(path, head string) error {
	br := bufio.NewReaderSize(j.f, 256<<10)
	good := int64(0)
	var waiting []pathKey
	for n := 1; ; n++ {
		line, err := br.ReadString('\n')
		if err != nil && err != io.EOF {
			return fmt.Errorf("read the journal: %w", err)
		}
		if line == "" {
			return nil
		}
		payload, ok := unseal(line)
		if !ok {
			if _, err := br.Peek(1); err == nil {
				return fmt.Errorf("the journal %s is damaged in line %d, at offset %d", path, n, good)
			}
			if err := j.f.Truncate(good); err != nil {
				return fmt.Errorf("truncate the journal: %w", err)
			}
			return nil
		}
		good += int64(len(line))
		switch {
		case n == 1 && payload != head:
			return fmt.Errorf("%s is not the journal of this import (it begins with %q); choose another file with --state", path, payload)
		case n == 1:
			j.resumed = true
		case payload == "S":
			for _, k := range waiting {
				r := j.known[k]
				r.durable = true
				j.known[k] = r
			}
			waiting = waiting[:0]
		default:
			name, r, err := parseRecord(payload)
			if err != nil {
				return fmt.Errorf("the journal %s, line %d: %w", path, n, err)
			}
			k := keyOf(keyPrefix(r.kind) + name)
			j.countMessage(name, j.known[k], r)
			r.line = n
			j.known[k] = r
			waiting = append(waiting, k)
		}
	}
}

// copies are the files that the journal lists for one message in one folder.
type copies struct {
	count int
	mtime int64 // of the latest
}

// messageKey takes the result of slotOf. It leaves out the date in the name of a converted message, which may be a file's time.
func messageKey(slot string) pathKey {
	dir, name := filepath.Split(slot)
	if strings.HasSuffix(name, convertedSuffix) {
		name = strings.TrimLeft(name, "0123456789")
	}
	return keyOf(dir + name)
}

// countMessage updates journal.messages for a record that replaces another.
func (j *journal) countMessage(path string, old, r record) {
	if old.isFile() == r.isFile() || folderOfMessage(path) == "" {
		return
	}
	key := messageKey(slotOf(path))
	if c := j.messages[key]; r.isFile() {
		j.messages[key] = copies{c.count + 1, r.mtime}
	} else {
		j.messages[key] = copies{c.count - 1, c.mtime}
	}
}

func unseal(line string) (string, bool) {
	sum, payload, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	return payload, ok && strings.HasSuffix(line, "\n") && sum == fmt.Sprintf("%08x", crc32.Checksum([]byte(payload), castagnoli))
}

func parseRecord(payload string) (string, record, error) {
	r := record{kind: payload[0]}
	bad := fmt.Errorf("record %q is not understood", payload)
	if len(payload) < 2 || !strings.ContainsRune("FXBDCRH", rune(r.kind)) {
		return "", r, bad
	}
	quoted, err := strconv.QuotedPrefix(payload[2:])
	if err != nil {
		return "", r, bad
	}
	path, err := strconv.Unquote(quoted)
	if err != nil {
		return "", r, bad
	}
	if _, err := fmt.Sscan(payload[2+len(quoted):], &r.size, &r.mtime, &r.crc); err != nil {
		return "", r, bad
	}
	return path, r, nil
}

// eachEarlier calls fn with the latest record of each file and mbox of the earlier runs.
func (j *journal) eachEarlier(fn func(path string, r record) error) error {
	st, err := j.f.Stat()
	if err != nil {
		return fmt.Errorf("read the journal: %w", err)
	}
	lines := bufio.NewScanner(io.NewSectionReader(j.f, 0, st.Size()))
	for n := 1; lines.Scan(); n++ {
		payload, ok := unseal(lines.Text() + "\n")
		if !ok || n == 1 || payload == "S" {
			continue
		}
		path, r, err := parseRecord(payload)
		if err == nil && strings.ContainsRune("FXB", rune(r.kind)) && j.known[keyOf(keyPrefix(r.kind)+path)].line == n {
			err = fn(path, r)
		}
		if err != nil {
			return err
		}
	}
	return lines.Err()
}

// keyPrefix keeps the kinds of names apart.
func keyPrefix(kind byte) string {
	if kind == 'X' {
		kind = 'F'
	}
	return string(rune(kind))
}

// file finds what a run before this one noted of a file's path.
func (j *journal) file(path string) (record, bool) {
	r, ok := j.known[keyOf(keyPrefix('F')+path)]
	return r, ok
}

// has reports whether an earlier run has left a file at a path.
func (j *journal) has(path string) bool {
	r, _ := j.file(path)
	return r.isFile()
}

// message returns the time of the copy that an earlier run has left of a message, with any flags. It takes the result of slotOf.
func (j *journal) message(slot string) (mtime int64, known bool) {
	c := j.messages[messageKey(slot)]
	return c.mtime, c.count > 0
}

// mbox is file for an mbox that became the Maildir path.
func (j *journal) mbox(path string) (record, bool) {
	r, ok := j.known[keyOf(keyPrefix('B')+path)]
	return r, ok
}

const deliveredKind = 'D'

// delivered reports whether an earlier run has given Dovecot a letter.
func (j *journal) delivered(key string) bool {
	_, ok := j.known[keyOf(keyPrefix(deliveredKind)+key)]
	return ok
}

const codingsKind = 'C'

// codings returns how the messages were stored that earlier runs have found in an account.
func (j *journal) codings(account string) codings {
	if r, ok := j.known[keyOf(keyPrefix(codingsKind)+account)]; ok {
		return codings(r.size)
	}
	return unknownCodings
}

// refused says whether an earlier run could not set an extended attribute.
func (j *journal) refused(name string) bool {
	_, ok := j.known[keyOf(keyPrefix('R')+name)]
	return ok
}

// add notes what is in place; dir is the directory it has its name in.
func (j *journal) add(kind byte, path, dir string, size, mtime int64, crc uint32) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.write(fmt.Sprintf("%c %q %d %d %d", kind, path, size, mtime, crc)); err != nil {
		return err
	}
	if dir != "" {
		j.dirs[dir] = true
	}
	if j.fresh++; j.fresh >= syncRecords || time.Since(j.synced) > syncEvery {
		return j.syncLocked()
	}
	return nil
}

// touch has a directory synced by the next sync.
func (j *journal) touch(dir string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dirs[dir] = true
}

func (j *journal) write(payload string) error {
	line := fmt.Sprintf("%08x %s\n", crc32.Checksum([]byte(payload), castagnoli), payload)
	if _, err := j.f.WriteString(line); err != nil {
		return fmt.Errorf("write the journal: %w", err)
	}
	return nil
}

// sync brings the names noted to stable storage, then the journal.
func (j *journal) sync() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.syncLocked()
}

func (j *journal) syncLocked() error {
	var g errgroup.Group
	g.SetLimit(8)
	for d := range j.dirs {
		g.Go(func() error {
			if err := syncPath(d); !errors.Is(err, os.ErrNotExist) { // --delete removes directories
				return err
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if j.fresh > 0 {
		if err := j.advanceHistory(); err != nil {
			return err
		}
		if err := j.write("S"); err != nil {
			return err
		}
	}
	clear(j.dirs)
	j.fresh, j.synced = 0, time.Now()
	if err := j.f.Sync(); err != nil {
		return fmt.Errorf("sync the journal: %w", err)
	}
	return nil
}

func (j *journal) close() error {
	if j.f == nil {
		return nil
	}
	return j.f.Close()
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("sync a directory: %w", err)
	}
	defer func() { _ = f.Close() }()
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	return nil
}
