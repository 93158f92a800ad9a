package disks

import "time"

// track is the distance from the head within which a request needs no seek.
const track = 256 << 10

// Timing is the speed of a disk. The zero value has no delays.
type Timing struct {
	Seek  time.Duration
	Flush time.Duration // after a write
	Rate  int64         // sequential bytes per second
}

// Counts is the work that a disk has done.
type Counts struct {
	Seeks, Flushes int64
	Read, Written  int64 // bytes
}

// model is a disk with one head that serves requests in the order of their arrival.
type model struct {
	timing Timing
	counts Counts
	head   int64
	dirty  bool
	free   time.Time // when the queue ends
}

// read, write and flush queue a request, and return the time at which it ends.
func (m *model) read(now time.Time, off, n int64) time.Time {
	m.counts.Read += n
	return m.transfer(now, off, n)
}

func (m *model) write(now time.Time, off, n int64) time.Time {
	m.counts.Written += n
	m.dirty = true
	return m.transfer(now, off, n)
}

func (m *model) flush(now time.Time) time.Time {
	if !m.dirty {
		return m.queue(now, 0)
	}
	m.counts.Flushes++
	m.dirty = false
	return m.queue(now, m.timing.Flush)
}

func (m *model) transfer(now time.Time, off, n int64) time.Time {
	var cost time.Duration
	if m.timing.Rate > 0 {
		cost = time.Duration(n * int64(time.Second) / m.timing.Rate)
	}
	if off < m.head-track || off > m.head+track {
		m.counts.Seeks++
		cost += m.timing.Seek
	}
	m.head = off + n
	return m.queue(now, cost)
}

func (m *model) queue(now time.Time, cost time.Duration) time.Time {
	if m.free.Before(now) {
		m.free = now
	}
	m.free = m.free.Add(cost)
	return m.free
}
