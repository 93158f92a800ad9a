package sim

import (
	"fmt"
	"sync"
	"sync/atomic"

	"pillarbox/cachefs/stack"
)

// host is a mail host: a mount and the workers that use it.
type host struct {
	sim *simulation
	id  int

	faulted sync.Mutex // held by a fault that replaces or reloads the process
	starts  int
	proc    atomic.Pointer[process]

	workers  sync.WaitGroup
	stopping atomic.Bool
}

func (s *simulation) startHosts() {
	for id := range s.cfg.Hosts {
		h := &host{sim: s, id: id}
		s.hosts = append(s.hosts, h)
		h.start()
	}
}

func (h *host) start() {
	s := h.sim
	h.starts++
	name := fmt.Sprintf("client.mx%d-%d", h.id, h.starts)
	opt := stack.Options{DirSync: s.cfg.DirSync, Timeout: s.cfg.Timeout, Idle: s.cfg.Idle}
	if opt.Cache.Ahead = 1 << 20; s.cfg.DiskCache {
		opt.Cache.Dir, opt.Cache.Size = s.mkdir(name+".cache"), 64<<20
	}
	p := s.startProcess(name, opt)
	p.stopJobs = p.startJobs(p.stack.Load())
	h.proc.Store(p)
	if s.cfg.UIDList {
		h.startDovecot(p)
		return
	}
	if s.cfg.Polling {
		h.startPolling(p)
	}
	for i := range s.cfg.Workers {
		w := s.newWorker(p, i)
		h.workers.Go(func() {
			for !p.killed() && !h.stopping.Load() {
				w.burst(h.id)
			}
		})
	}
}
