package cachefs

import "sync"

// uploadSlots limits the concurrent uploads to each pool, so that a provider outage delays no other pool.
type uploadSlots struct {
	mu     sync.Mutex // a leaf
	byPool map[int]chan struct{}
}

// take waits until fewer than limit uploads to a pool are running.
func (u *uploadSlots) take(pool, limit int) (release func()) {
	u.mu.Lock()
	if u.byPool == nil {
		u.byPool = map[int]chan struct{}{}
	}
	slots := u.byPool[pool]
	if slots == nil {
		slots = make(chan struct{}, limit)
		u.byPool[pool] = slots
	}
	u.mu.Unlock()
	slots <- struct{}{}
	return func() { <-slots }
}
