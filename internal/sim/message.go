package sim

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// stage is a point in the life of a message. Each change moves a message to the next stage,
// so a change that takes effect late cannot create a state that the model does not know.
type stage int

const (
	undelivered stage = iota
	delivered         // in new; the later stages are in cur, with more and more flags
)

// message is the model of one message. One worker at a time uses it.
type message struct {
	account *account
	id      string
	body    []byte
	deleted stage // the last stage

	ino      objstore.Ino
	creator  *process
	complete bool // its body is durable

	durable, acked, attempted stage
	ackedBy                   origin
	possible                  stage // attempted, without the changes that have failed for certain

	busy bool
}

func (m *message) entry(s stage) entry {
	if s == delivered {
		return entry{m.account.new, m.id}
	}
	return entry{m.account.cur, m.id + ":2," + "DFPRST"[:s-delivered]}
}

func (m *message) path(s stage) objstore.FilePath {
	dir := "cur"
	if s == delivered {
		dir = "new"
	}
	return objstore.FilePath{Top: m.account.root, Names: []string{dir, m.entry(s).name}}
}

// addMessage returns a new message, which the caller must release.
func (m *model) addMessage(a *account, id string, body []byte, deleted stage) *message {
	m.mu.Lock()
	defer m.mu.Unlock()
	msg := &message{account: a, id: id, body: body, deleted: deleted, busy: true}
	a.messages = append(a.messages, msg)
	return msg
}

// claim reserves one of the newest messages that may exist, or returns nil.
func (m *model) claim(a *account, r *rand.Rand) *message {
	window, choice := pick(r, 2, 1000), r.Int()
	m.mu.Lock()
	defer m.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(a.messages), func(msg *message) bool {
		return msg.busy || msg.attempted == undelivered || msg.durable == msg.deleted
	})
	if len(free) == 0 {
		return nil
	}
	msg := free[len(free)-1-choice%min(window, len(free))]
	msg.busy = true
	return msg
}

func (m *model) update(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

func (m *model) release(msg *message) { m.update(func() { msg.busy = false }) }

// newest returns the message with the highest inode number in an account, or nil.
func (m *model) newest(a *account) (msg *message) {
	m.update(func() { msg = a.newest })
	return msg
}

// created checks that an inode number is new, and above that of the newest message at the
// start of the call. The kernel of a killed mount may still use the number of a lost file.
func (m *model) created(msg *message, p *process, ino objstore.Ino, before *message) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.inodes[ino]; old != nil {
		before = old
	}
	if before != nil && ino <= before.ino {
		m.fail(before.id, "%s received inode %v, although %s of %s had %v", msg.id, ino, before.id, before.creator.name, before.ino)
	}
	m.inodes[ino], msg.ino, msg.creator = msg, ino, p
	if a := msg.account; a.newest == nil || ino > a.newest.ino {
		a.newest = msg
	}
}

// attempt precedes a change. Call refused if its result says that it has no effect. Listings may
// still have shown it, because a mount executes a delegated change before the call returns.
func (m *model) attempt(msg *message, s stage) (refused func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := msg.possible
	msg.attempted, msg.possible = max(msg.attempted, s), max(before, s)
	return func() { m.update(func() { msg.possible = before }) }
}

func (m *model) acknowledge(msg *message, s stage, by origin) {
	m.update(func() { msg.acked, msg.ackedBy = s, by })
}

// synced notes that the last acknowledged change of a message is durable.
func (m *model) synced(msg *message) { m.update(func() { msg.durable = msg.acked }) }

// observed checks the stage at which a mount has found a message; undelivered stands for no name.
func (m *model) observed(msg *message, s stage, p *process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s == undelivered && msg.possible == msg.deleted {
		s = msg.deleted
	}
	switch {
	case s < msg.durable || s > msg.possible:
		m.fail(msg.id, "%s finds %s at stage %d, but stage %d is durable and stage %d is the last that may have been reached", p.name, msg.id, s, msg.durable, msg.possible)
	case s < msg.acked:
		m.losses = append(m.losses, loss{msg.ackedBy, msg.id})
		msg.acked = msg.durable
	case p != msg.ackedBy.proc: // other hosts see only committed changes
		msg.durable = msg.acked
	}
}

// checkBody compares what was read with what was written. A message may lack a part of its body
// unless it was complete before the read or the copy began.
func (m *model) checkBody(msg *message, complete bool, data []byte, reader string) {
	if !bytes.Equal(data, msg.body) && (complete || !bytes.HasPrefix(msg.body, data)) {
		m.fail(msg.id, "%s reads %d bytes from %s that differ from the %d bytes written", reader, len(data), msg.id, len(msg.body))
	}
}

// expectation is what the model knew of an account when a listing or a backup began.
type expectation struct {
	account *account
	before  map[*message]message
	records []*record // the acknowledged ones
	durable map[*record]bool
}

func (m *model) expect(a *account) expectation {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := expectation{account: a, before: map[*message]message{}, durable: map[*record]bool{}}
	for _, msg := range a.messages {
		e.before[msg] = *msg
	}
	for _, r := range a.records {
		if r.acked {
			e.records, e.durable[r] = append(e.records, r), r.durable
		}
	}
	return e
}

// checkNames checks the names in new and cur, and returns the message of each. In an atomic
// view, a message that was changing has one name too.
func (m *model) checkNames(e expectation, names []entry, atomic bool, reader string) map[entry]*message {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := map[entry]*message{}
	for _, msg := range e.account.messages {
		for s := max(delivered, e.before[msg].durable); s <= msg.attempted && s < msg.deleted; s++ {
			known[msg.entry(s)] = msg
		}
	}
	found, count := map[entry]*message{}, map[*message]int{}
	for _, name := range names {
		if known[name] == nil {
			id, _, _ := strings.Cut(name.name, ":")
			m.fail(id, "%s lists %s, which was never created or has been durably renamed or deleted", reader, name.name)
		}
		found[name] = known[name]
		count[known[name]]++
	}
	for _, msg := range e.account.messages {
		was := e.before[msg]
		exists := was.durable >= delivered && msg.attempted < msg.deleted
		if (atomic || was.durable == msg.attempted) && (count[msg] > 1 || exists && count[msg] == 0) {
			m.fail(msg.id, "%s lists %s %d times, although stage %d was durable", reader, msg.id, count[msg], was.durable)
		}
	}
	return found
}
