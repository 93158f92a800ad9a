package tuning

import (
	"sync"
	"sync/atomic"
)

// maxIdle bounds the stacks that Workers keeps.
const maxIdle = 8

// Workers runs short functions that make deep calls. It reuses their goroutines, whose stacks have grown.
type Workers struct {
	jobs    chan func()
	idle    atomic.Int32
	closed  chan struct{}
	closing sync.Once
}

// NewWorkers starts no goroutine.
func NewWorkers() *Workers { return &Workers{jobs: make(chan func()), closed: make(chan struct{})} }

// Go is the go statement: fn never waits for another function.
func (w *Workers) Go(fn func()) {
	select {
	case w.jobs <- fn:
	default:
		go w.work(fn)
	}
}

func (w *Workers) work(fn func()) {
	for ; fn != nil; fn = w.next() {
		fn()
	}
}

// next returns nil if the goroutine should end.
func (w *Workers) next() func() {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > maxIdle {
		return nil
	}
	select {
	case fn := <-w.jobs:
		return fn
	case <-w.closed:
		return nil
	}
}

// Close ends each goroutine when its function has returned.
func (w *Workers) Close() { w.closing.Do(func() { close(w.closed) }) }
