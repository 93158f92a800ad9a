package kernelcache

import (
	"context"
	"time"

	"pillarbox/objstore"
)

// Sizes keeps the kernel's sizes of open files correct.
type Sizes struct {
	ctx      context.Context
	kernel   Kernel
	store    Store
	helper   Helper
	openFile func(objstore.Ino) *Size
}

// Of returns nil if the inode is not an open file.
func (s *Sizes) Of(ino objstore.Ino) *Size { return s.openFile(ino) }

// announce brings the kernel's pages and size up to size. The caller holds turn.
func (s *Sizes) announce(k *Size, ino objstore.Ino, size uint64) {
	s.store.ObserveSize(ino, size) // a short read would lower the kernel's size again
	k.mu.Lock()
	valid, least := k.valid, k.least
	k.mu.Unlock()
	switch {
	case size < least:
		s.kernel.DropPages(ino, int64(size), 0)
	case size > valid:
		s.kernel.DropPages(ino, int64(valid), int64(size-valid))
	}
	if size > least {
		s.kernel.Extend(ino, size)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if size < least || k.valid < size {
		k.valid = size
	}
	if k.most == unknownSize || k.most < size {
		k.most = size
	}
	k.tracked, k.least, k.write = true, size, lastWrite{}
}

// update announces the size that read returns. It reads in its turn, so that a size from
// before a truncation is never announced after it. It reports whether the kernel's size
// may be too large, which only the helper can correct.
func (s *Sizes) update(k *Size, ino objstore.Ino, thread uint32, read func() (uint64, error)) (tooLarge bool) {
	// Threads of another PID namespace are all 0.
	k.settle(func(f *forcedReply) bool { return !f.helper && thread != 0 && f.thread == thread })
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.awaitForced()
	k.mu.Lock()
	most := k.most // a write that follows the read does not count
	k.mu.Unlock()
	size, err := read()
	if err != nil {
		return false // the next read or stat reports it
	}
	s.announce(k, ino, size)
	return size < most && most != unknownSize
}

// Publish prepares the kernel for a reply that carries a. It may replace a with newer attributes.
func (s *Sizes) Publish(ctx context.Context, thread uint32, a *objstore.Attr) {
	k := s.Of(a.Ino)
	if k == nil || k.matchesFor(thread, a.Size) {
		return
	}
	tooLarge := s.update(k, a.Ino, thread, func() (uint64, error) {
		if newer, err := s.store.GetAttr(ctx, a.Ino); err == nil {
			*a = newer
		}
		return a.Size, nil
	})
	// If this reply lowered the kernel's size, the kernel would zero the rest of the last page
	// at some later time, perhaps over appended bytes. The helper's reply is ordered.
	if tooLarge && !s.helper.IsReplaying(thread) {
		waitAtMost(kernelWait, s.helper.Force(a.Ino))
	}
}

// CatchUp announces a handle's size after an open or a lock, because the kernel may append
// or read next without asking for it.
func (s *Sizes) CatchUp(k *Size, h Handle, thread uint32) {
	read := func() (uint64, error) { return h.Size(s.ctx) }
	size, err := read()
	if err != nil || k.matchesFor(thread, size) {
		return // the next read or write reports an error
	}
	if s.update(k, h.Ino(), thread, read) {
		waitAtMost(kernelWait, s.helper.Force(h.Ino()))
	}
}

// resized follows another host's change. Raising the size can be left to the next reply,
// unless an append may come first.
func (s *Sizes) resized(ino objstore.Ino, size uint64) {
	k := s.Of(ino)
	if k == nil {
		return
	}
	k.mu.Lock()
	appends, guessed := k.appends, k.guessed
	k.mu.Unlock()
	switch {
	case guessed || k.exceeds(size):
		s.helper.ForceAcrossPause(ino, kernelWait)
	case appends && !k.announced(size):
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.refreshSize(ino)
		}()
		waitAtMost(applyWait, done)
	}
}

// refreshSize announces a file's size outside a request.
func (s *Sizes) refreshSize(ino objstore.Ino) {
	ctx := objstore.WithPeek(s.ctx)
	if a, err := s.store.GetAttr(ctx, ino); err == nil {
		s.Publish(ctx, 0, &a)
	}
}

// ForceReply runs an operation whose reply the kernel stores unconditionally: SETATTR or LINK.
func (s *Sizes) ForceReply(thread uint32, ino objstore.Ino, truncates bool, op func() (objstore.Attr, error)) (objstore.Attr, error) {
	k := s.Of(ino)
	if k == nil {
		return op()
	}
	f := &forcedReply{thread: thread, helper: s.helper.IsReplaying(thread), applied: make(chan struct{})}
	k.settle(byProgram)
	var giveUp <-chan time.Time
	if truncates { // the kernel suspends write-back, for which an announcement may be waiting
		giveUp = time.After(kernelWait)
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
		k.awaitForced()
	case <-giveUp:
	}
	a, err := op()
	if err != nil {
		return a, err
	}
	if !truncates { // otherwise the kernel drops the pages itself
		s.announce(k, ino, a.Size)
	}
	f.size, f.deadline = a.Size, time.Now().Add(applyWait)
	if f.helper {
		f.deadline = time.Now().Add(helperWait)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracked, k.valid, k.least, k.most, k.forced = true, a.Size, a.Size, a.Size, f
	k.guessed, k.write = false, lastWrite{}
	return a, nil
}

// HelperReturned records that the helper's system call has returned.
func (s *Sizes) HelperReturned(ino objstore.Ino) {
	if k := s.Of(ino); k != nil {
		k.settle(func(f *forcedReply) bool { return f.helper })
	}
}
