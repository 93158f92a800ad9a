package activity

import (
	"cmp"
	"slices"
)

// Table holds counts by account or by client.
type Table[K cmp.Ordered] map[K]*Counts

func (t Table[K]) row(key K) *Counts {
	c := t[key]
	if c == nil {
		c = new(Counts)
		t[key] = c
	}
	return c
}

// Add adds the rows of other to t.
func (t Table[K]) Add(other Table[K]) {
	for key, c := range other {
		t.row(key).Add(c)
	}
}

// Trim keeps the n busiest rows, and reports whether there were more.
func (t Table[K]) Trim(n int) bool {
	if len(t) <= n {
		return false
	}
	type ranked struct {
		key    K
		weight uint64
	}
	rows := make([]ranked, 0, len(t))
	for key, c := range t {
		rows = append(rows, ranked{key, c.weight()})
	}
	slices.SortFunc(rows, func(a, b ranked) int { return cmp.Compare(b.weight, a.weight) })
	for _, r := range rows[n:] {
		delete(t, r.key)
	}
	return true
}
