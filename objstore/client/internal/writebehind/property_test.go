package writebehind

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// TestQueueUnderFaults runs concurrent writers through failovers, recalls, splits, lost responses
// and expired leases. Every acknowledged change must commit with its acknowledged result. Only an
// expired lease may lose one, and Lost must then report it.
func TestQueueUnderFaults(t *testing.T) {
	reached := map[string]int{}
	for seed := range uint64(200) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, seed)
				defer m.stop()
				runSchedule(m, seed%4 == 0)
				m.do(func() { maps.Copy(reached, m.reached) })
			})
		})
	}
	for _, path := range []string{"local execution", "acknowledgement before commit", "replay", "recall", "shared", "split", "loss"} {
		if reached[path] == 0 {
			t.Errorf("no schedule reached %q", path)
		}
	}
}

func runSchedule(m *model, leasesExpire bool) {
	t, q := m.t, m.q
	m.lossy = true
	uncommitted := 0 // under q.mu
	q.CountUncommitted(func(_ objstore.VolumeID, n int) { uncommitted += n })
	acknowledged := make([]map[string]objstore.Ino, 1+m.intN(4))
	var running sync.WaitGroup
	for i := range acknowledged {
		running.Go(func() { acknowledged[i] = runWriter(m, i) })
	}
	running.Go(func() { runFaults(m, leasesExpire) })
	running.Wait()

	if err := q.CommitAll(); err != nil && !leasesExpire {
		t.Error(err)
	}
	time.Sleep(time.Minute)
	checkQueue(t, q)
	var missing [modelVolumes + 1]uint64
	for _, files := range acknowledged {
		for name, ino := range files {
			if !m.isCommitted(name, ino) {
				missing[ino.Volume()]++
				m.reach("loss")
			}
		}
	}
	for vol, n := range missing {
		if reported := q.Lost(objstore.VolumeID(vol)).Times; n > reported || reported > 0 && !leasesExpire {
			t.Errorf("volume %d lacks %d acknowledged changes, and Lost reports %d", vol, n, reported)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for pg, g := range q.groups {
		if g.sending || len(g.changes)+len(g.waiters) > 0 || g.seqs.ack() != g.seqs.last+1 {
			t.Errorf("group %d is not idle: %d changes, %d waiters, requests from %d to %d", pg, len(g.changes), len(g.waiters), g.seqs.ack(), g.seqs.last)
		}
	}
	for id, v := range q.volumes {
		if !v.idle() {
			t.Errorf("volume %d is not idle: %+v", id, v)
		}
	}
	if uncommitted != 0 {
		t.Errorf("%d changes are counted as uncommitted", uncommitted)
	}
}

// runWriter returns the files that were acknowledged.
func runWriter(m *model, writer int) map[string]objstore.Ino {
	files := map[string]objstore.Ino{}
	for i := range 40 {
		vol := objstore.VolumeID(1 + m.intN(modelVolumes))
		ch, level := objstore.Create{Parent: objstore.VolumeRoot(vol), Name: fmt.Sprint(writer, "-", i)}, objstore.Ordered
		timeout := time.Minute
		switch m.intN(12) {
		case 0:
			level = objstore.Committed
		case 1:
			ch.Name = existingName
		case 2:
			timeout = time.Millisecond // the outcome may remain unknown
		}
		losses := m.q.Lost(vol)
		ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
		res, err := m.apply(ctx, ch, level)
		cancel()
		if err == nil {
			files[ch.Name] = res.Attr.Ino
			durable := level == objstore.Committed || m.intN(10) == 0 && m.q.Sync(m.t.Context(), vol) == nil && m.q.Lost(vol) == losses
			if durable && !m.isCommitted(ch.Name, res.Attr.Ino) {
				m.t.Errorf("%s is not committed, although the queue said so", ch.Name)
			}
		}
		checkQueue(m.t, m.q)
		m.delay()
	}
	return files
}

func runFaults(m *model, leasesExpire bool) {
	for i := range 12 {
		time.Sleep(time.Duration(m.intN(80)) * time.Millisecond)
		vol := objstore.VolumeID(1 + m.intN(modelVolumes))
		switch fault := m.intN(8); {
		case fault < 4:
			m.failOver(vol, leasesExpire && fault == 0)
		case fault < 7:
			m.recall(m.t.Context(), vol, fmt.Sprint("other-", i))
		default:
			m.splitOnce()
		}
		checkQueue(m.t, m.q)
	}
}

// checkQueue verifies that the lists and counters agree with the states of the changes.
func checkQueue(t *testing.T, q *Queue) {
	t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	unsentIn, bodiesIn := map[objstore.VolumeID]int{}, map[objstore.VolumeID]int{}
	for pg, g := range q.groups {
		var wantUnsent []*change
		for i, c := range g.changes {
			vol := c.op.Volume()
			if c.state != unsent && c.state != ordered || i > 0 && c.pos <= g.changes[i-1].pos || q.cfg.Session.Group(vol) != pg {
				t.Errorf("group %d holds %+v at index %d", pg, c, i)
			}
			if c.state == unsent {
				wantUnsent = append(wantUnsent, c)
				unsentIn[vol]++
			} else if unsentIn[vol] > 0 {
				t.Errorf("%+v reached the leader before an earlier change of its volume", c)
			}
			if c.hasBody {
				bodiesIn[vol]++
			}
		}
		if !slices.Equal(g.unsent, wantUnsent) || len(g.changes) > 0 && !g.sending {
			t.Errorf("group %d lists %d of %d unsent changes; sender running: %v", pg, len(g.unsent), len(wantUnsent), g.sending)
		}
	}
	for id, v := range q.volumes {
		if v.unsent != unsentIn[id] || v.bodies != bodiesIn[id] || v.exclusive != nil && v.committing > 0 {
			t.Errorf("volume %d has %d unsent changes and %d bodies, but its state is %+v", id, unsentIn[id], bodiesIn[id], v)
		}
	}
}

// TestDelegationStates lets a leader execute, refuse and delay requests, and returns the responses
// in any order. Whenever the client may execute changes, it must know the leader's next free ID.
func TestDelegationStates(t *testing.T) {
	type request struct {
		response
		executed bool
	}
	var seen [delegationStates][delegationStates]bool
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		var (
			d                 delegation
			seqs              sequence
			inFlight          []*request
			abandoned         []*request // the leader may still execute these
			nextID, leaderAck = uint64(2), uint64(0)
			stream            = &lease.Stream{}
		)
		execute := func(req *request) {
			leaderAck, req.executed = max(leaderAck, req.ack), true
			if req.seq < leaderAck || r.IntN(6) == 0 {
				req.err = objstore.Exist
			} else if nextID++; r.IntN(6) > 0 {
				req.nextID = nextID
			}
		}
		for step := range 60 {
			before := d.state
			switch what := r.IntN(12); {
			case what < 3 && len(inFlight) < 3:
				d.beginRequest()
				inFlight = append(inFlight, &request{response: response{seq: seqs.begin(), ack: seqs.ack()}})
			case what < 10 && len(inFlight) > 0:
				i := r.IntN(len(inFlight))
				req := inFlight[i]
				if r.IntN(8) == 0 {
					if !req.executed {
						abandoned = append(abandoned, req)
					}
					req.nextID, req.err = 0, objstore.Unavailable
				} else if !req.executed {
					execute(req)
					break
				}
				if r.IntN(8) > 0 {
					req.stream = stream
				}
				d.endRequest(req.response)
				seqs.end(req.seq)
				inFlight = slices.Delete(inFlight, i, i+1)
			case what == 10 && len(abandoned) > 0:
				execute(abandoned[0])
				abandoned = abandoned[1:]
			case what == 11: // a recall, after which another client takes an ID
				d.fire(revoke)
				nextID++
			}
			seen[before][d.state] = true
			if d.heldOn(stream) && d.inFlight == 0 && d.nextID != nextID {
				t.Fatalf("seed %d, step %d: the leader's next ID is %d, but the delegation is %+v", seed, step, nextID, d)
			}
			if d.heldOn(nil) || (d.nextID != 0) != (d.state == offered || d.state == delegated) || d.inFlight != len(inFlight) {
				t.Fatalf("seed %d, step %d: inconsistent delegation %+v", seed, step, d)
			}
		}
	}
	for from, row := range delegationTransitions {
		for _, to := range row {
			if !seen[from][to] {
				t.Errorf("no run moved from state %d to %d", from, to)
			}
		}
	}
}
