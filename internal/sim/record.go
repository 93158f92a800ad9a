package sim

import (
	"bytes"
	"slices"
)

// record is the model of one append to an account's log file.
type record struct {
	id     string
	data   []byte // begins with 8 random bytes
	offset int    // the size of the file that its writer saw under the lock

	acked, durable bool
	by             origin
}

func (m *model) addRecord(a *account, r *record) {
	m.update(func() { a.records = append(a.records, r) })
}

// checkLog checks that a log file is a sequence of whole records, each at the offset that
// its writer chose, and that it has the acknowledged ones. P is nil for a backup, which
// needs only the durable ones.
func (m *model) checkLog(e expectation, data []byte, p *process, reader string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	subject, present := e.account.name+"/log", map[*record]bool{}
	for off := 0; off < len(data); {
		i := slices.IndexFunc(e.account.records, func(r *record) bool { return r.offset == off && bytes.HasPrefix(data[off:], r.data) })
		if i < 0 {
			m.fail(subject, "%s reads bytes at offset %d of %d in %s that are no record written there", reader, off, len(data), subject)
		}
		present[e.account.records[i]] = true
		off += len(e.account.records[i].data)
	}
	for _, r := range e.records {
		switch {
		case !present[r] && e.durable[r]:
			m.fail(subject, "%s misses the durable record %s at offset %d of %s, which has %d bytes", reader, r.id, r.offset, subject, len(data))
		case p == nil || !r.acked:
		case !present[r]:
			m.losses = append(m.losses, loss{r.by, r.id})
			r.acked = false
		case p != r.by.proc: // other hosts see only committed changes
			r.durable = true
		}
	}
}
