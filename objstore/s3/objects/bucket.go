package objects

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

const XMLTime = "2006-01-02T15:04:05.000Z"

// EachBucket calls fn for the user's own and granted buckets, by name, until it returns false.
func (c Caller) EachBucket(prefix, after string, fn func(*Handle) bool) error {
	var names []string
	err := ReadDir(c.Ctx, c.Store.NS, TopDir, false, func(e objstore.DirEntry) bool {
		if e.Type == objstore.ModeDir && e.Name > after && strings.HasPrefix(e.Name, prefix) {
			names = append(names, e.Name)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("list the buckets: %w", err)
	}
	if err := budget.Reserve(c.Ctx, len(names)*EntryMemory); err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		b, err := c.Open(name, true)
		if _, ok := errors.AsType[*Error](err); ok {
			continue // no bucket, or gone since
		}
		if err != nil {
			return err
		}
		if !b.IsOwner() && b.Right == "" {
			continue
		}
		if !fn(b) {
			break
		}
	}
	return nil
}

// DeleteBucket removes a bucket that has no object, no version and no file. What
// directories are left in it go with it.
func (h *Handle) DeleteBucket() error {
	if err := h.MayBucket("s3:DeleteBucket", OwnerOnly); err != nil {
		return err
	}
	b := h.Bucket
	if b.Rec.Owner == "" || !b.Own {
		return Fail("AccessDenied")
	}
	b.showMail = true // hidden files count as contents
	empty, err := b.IsEmpty(h.Ctx)
	if err != nil {
		return err
	}
	if !empty || b.domain {
		return Fail("BucketNotEmpty")
	}
	if held, err := holdsMailbox(h.Ctx, b.NS, "", objstore.Attr{Ino: b.Dir}); err != nil {
		return err
	} else if held {
		return Fail("BucketNotEmpty")
	}
	if err := b.removeTree(h.Ctx, b.Dir, 0, SysDir); err != nil {
		return err
	}
	if sys, err := b.NS.Lookup(h.Ctx, b.Dir, SysDir); err == nil {
		if err := b.removeTree(h.Ctx, sys.Ino, 0, ""); err != nil {
			return err
		}
		if err := b.NS.Remove(h.Ctx, objstore.Remove{Parent: b.Dir, Name: SysDir, Dir: true, Only: sys.Ino}); err != nil && !IsGone(err) {
			return notEmpty(err)
		}
	} else if !IsGone(err) {
		return err
	}
	if err := b.NS.Remove(h.Ctx, objstore.Remove{Parent: TopDir, Name: b.Name, Dir: true, Only: b.Dir}); err != nil {
		if IsGone(err) {
			return Fail("NoSuchBucket")
		}
		if errors.Is(err, objstore.NotPermitted) {
			return FailWith("AccessDenied", "The store does not permit the removal of this bucket. The administrator may have put it under a hold.")
		}
		return notEmpty(err)
	}
	return nil
}

func notEmpty(err error) error {
	if errors.Is(err, objstore.NotEmpty) {
		return Fail("BucketNotEmpty")
	}
	return err
}
