package metacache

// Counts are the hits and misses of one kind of entry.
type Counts struct{ Hits, Misses uint64 }

func (c *Counts) add(hit bool) {
	if hit {
		c.Hits++
	} else {
		c.Misses++
	}
}

// Stats are the counts since New, and the current use of memory.
type Stats struct {
	Names, Attrs, Extents Counts
	Bytes, MaxBytes       int64
}

// Stats returns the current values.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Bytes, s.MaxBytes = c.size+c.bodies.size+c.retained.Size(), c.max
	return s
}
