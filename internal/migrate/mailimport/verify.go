package mailimport

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// verify compares everything with the source again.
func (r *run) verify(ctx context.Context) error {
	r.begin("verify")
	r.reflagged.forget()
	p := r.workers(ctx)
	c := r.newConversion(p, false, r.check)
	return p.wait(r.newWalker(p.ctx, r.failed, r.twins.omitVacated(func(e *entry) error {
		switch e.kind {
		case dirKind:
			r.checkStrangers(e)
			return r.soft(r.checkDir(e))
		case fileKind, symlinkKind, linkKind:
			return p.do(func(b *buffers) error { return r.count(e.bytes(), r.checkEntry(e, b)) })
		case inboxKind:
			if it := e.subscriptionsFile(); it != nil && r.subscriptions[e.rel] == nil {
				return p.do(func(b *buffers) error { return r.soft(r.check(it, b)) })
			}
		case mboxKind:
			return c.convert(e)
		}
		return nil
	})).run())
}

func (r *run) checkDir(e *entry) error {
	if e.rel == "." && r.keepsTop() {
		return nil
	}
	a, err := e.attrs()
	if err != nil {
		return err
	}
	r.tally(&r.rep.Verified)
	return r.compare(&a, e.src, r.dst(e.rel), false)
}

func (r *run) checkEntry(e *entry, b *buffers) error {
	it, err := e.item()
	if err != nil {
		return err
	}
	if e.kind == linkKind {
		if err := r.checkLink(e); err != nil {
			return err
		}
	}
	return r.check(it, b)
}

// checkLink says when two names of one file have become two files.
func (r *run) checkLink(e *entry) error {
	if rec, ok := r.j.file(e.rel); ok && rec.kind == 'X' || r.split[e.rel] {
		return nil
	}
	var first, st unix.Stat_t
	if unix.Lstat(r.dst(e.first), &first) != nil || unix.Lstat(r.dst(e.rel), &st) != nil {
		return nil // missing: check tells
	}
	if inodeOf(&first) != inodeOf(&st) {
		r.mismatch(r.dst(e.rel), "is not a hard link to "+filepath.Join(r.opt.Dst, e.first))
	}
	return nil
}

// check compares a file or symlink.
func (r *run) check(it *item, b *buffers) error {
	r.tallyItem(it, &r.rep.Verified)
	if r.twins.has(it) { // the scan has compared it
		return nil
	}
	dst := r.dst(it.rel)
	var st unix.Stat_t
	if err := unix.Lstat(dst, &st); errors.Is(err, unix.ENOENT) {
		return r.checkReflagged(it, b)
	} else if err != nil {
		return at("lstat", dst, err)
	}
	stamp, settled := it.stamp(&st), time.Since(time.Unix(0, it.changed)) > time.Second
	rec, known := r.j.file(it.rel)
	if known && rec.crc == stamp && !r.opt.VerifyAll {
		return r.compare(&it.attrs, it.from, dst, it.target != "")
	}
	equal, err := it.equals(dst, &st, b, true)
	if err != nil {
		return fmt.Errorf("compare %s with %s: %w", dst, it.from, err)
	}
	if !equal {
		r.mismatch(dst, "differs from "+it.from)
		return nil
	}
	if settled && !it.generated && mtimeOf(&st) == it.mtime {
		kind := byte('F')
		if rec.kind == 'X' || r.split[it.rel] {
			kind = 'X'
		}
		if err := r.j.add(kind, it.rel, "", it.size, it.mtime, stamp); err != nil {
			return err
		}
	}
	return r.compare(&it.attrs, it.from, dst, it.target != "")
}

// stamp changes when the item or its copy does, unless both changes fall into one tick of the
// filesystem's clock. It is never 0.
func (it *item) stamp(copied *unix.Stat_t) uint32 {
	return max(1, crc32.Checksum(fmt.Appendln(nil, it.size, it.mtime, it.changed, copied.Ino, copied.Size, copied.Ctim.Nano()), castagnoli))
}

// compare compares all but contents.
func (r *run) compare(a *attrs, from, dst string, symlink bool) error {
	diff, err := a.differs(dst, symlink, func(name string) bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.rep.Refused[name] > 0 || r.j.refused(name)
	})
	if errors.Is(err, unix.ENOENT) {
		diff, err = "is missing", nil
	}
	if err == nil && diff != "" {
		r.mismatch(dst, "compared with "+from+": "+diff)
	}
	return err
}

func (r *run) mismatch(path, what string) {
	r.tally(&r.rep.Mismatches)
	r.tell(path + ": " + what)
}
