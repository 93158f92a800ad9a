package cachefs

import "pillarbox/objstore"

// The kernel keeps pages of files, and drops them when told to. Until it has,
// nobody is granted a lock of the file or told that its pages are still good.

// KernelOpened marks a handle as the kernel's, and reports whether the kernel may keep its pages of the file.
// Otherwise the response to the open must drop them. No other use of a file says anything about those pages.
func (h *Handle) KernelOpened() (keepPages bool) {
	f, s := h.f, &h.f.fs.shared
	_, refused := f.fs.refused.Load(f.ino)
	if s.kernel() == nil {
		return !refused
	}
	isDropping := !s.dropped(f.ino)
	f.mu.Lock()
	defer f.mu.Unlock()
	h.shown = true
	if !f.shown {
		f.shown, f.oldPages = true, !s.reopen(f.ino, version{f.seen, f.csize})
	}
	// The kernel drops the pages only when the first open returns, and a second one can overtake it.
	return !refused && !isDropping && !f.oldPages
}

// noteIO needs file.mu. The kernel's I/O proves that an open has returned, and has dropped outdated pages.
func (h *Handle) noteIO() {
	if h.shown {
		h.f.oldPages = false
	}
}

// dropPages has the kernel drop the pages of files, in the background: a request
// that is being served may keep it busy with one.
func (fs *FS) dropPages(inos ...objstore.Ino) {
	s := &fs.shared
	if s.kernel() == nil || len(inos) == 0 {
		return
	}
	done := make(chan struct{})
	var before []chan struct{}
	s.mu.Lock()
	if s.dropping == nil {
		s.dropping = map[objstore.Ino]chan struct{}{}
	}
	for _, ino := range inos {
		if b := s.dropping[ino]; b != nil {
			before = append(before, b)
		}
		s.dropping[ino] = done
	}
	s.mu.Unlock()
	fs.wg.Go(func() {
		for _, ino := range inos {
			s.kernel().Drop(ino)
		}
		for _, b := range before {
			<-b
		}
		defer close(done) // last, so that its waiters find the pages valid
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, ino := range inos {
			if s.dropping[ino] == done {
				delete(s.dropping, ino)
			}
		}
	})
}

// dropped says that the kernel has no page of a file that is void.
func (s *shared) dropped(ino objstore.Ino) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dropping[ino] == nil
}

func (s *shared) awaitDrop(ino objstore.Ino) {
	s.mu.Lock()
	done := s.dropping[ino]
	s.mu.Unlock()
	if done != nil {
		<-done
	}
}

// DropPages invalidates the kernel's pages of the file, in the background. New locks wait for that.
func (h *Handle) DropPages() { h.f.fs.dropPages(h.f.ino) }

// AwaitPages waits until DropPages has finished. The caller must not serve a read or a write of the file.
func (h *Handle) AwaitPages() { h.f.fs.shared.awaitDrop(h.f.ino) }
