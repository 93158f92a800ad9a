package wallclock

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// host is a machine whose wall clock is wrong by shift.
type host struct {
	*Clock
	opt   Options
	now   time.Time // the true time
	shift time.Duration
}

func newHost(t *testing.T) *host {
	h := &host{now: time.Unix(2e9, 0), opt: Options{Path: filepath.Join(t.TempDir(), "clock"), Log: slog.New(slog.DiscardHandler)}}
	h.boot()
	return h
}

func (h *host) newSource() source {
	start := h.now
	return func() (time.Time, time.Duration) { return h.now.Add(h.shift), h.now.Sub(start) }
}

func (h *host) boot() {
	h.Clock = open(h.opt, h.newSource())
	h.Now()
}

func (h *host) pass(d time.Duration) { h.now = h.now.Add(d) }

func (h *host) expired(stamp time.Time) bool { return !stamp.After(h.Cutoff(week)) }

func TestCorrectClockExpiresOnTime(t *testing.T) {
	h := newHost(t)
	h.pass(day)
	stamp := h.Now()
	if h.pass(week - time.Second); h.expired(stamp) {
		t.Error("the stamp expired a second early")
	}
	if h.pass(time.Second); !h.expired(stamp) {
		t.Error("the stamp did not expire")
	}
}

// With any jumps, stops and crashes, nothing expires early, and expiry recovers afterwards.
func TestNothingExpiresEarly(t *testing.T) {
	for seed := range uint64(3) {
		h, r := newHost(t), rand.New(rand.NewPCG(seed, 0))
		made := map[time.Time]time.Time{} // true times by stamp
		for step := range 2 * maxSegments {
			switch r.IntN(5) {
			case 0, 1, 2:
				h.shift = time.Duration(r.IntN(2000)-1000) * time.Hour
			case 3:
				h.save()
				fallthrough
			default:
				h.pass(time.Duration(r.IntN(48)) * time.Hour)
				h.boot()
			}
			made[h.Now()] = h.now
			h.pass(time.Duration(r.IntN(600)) * time.Minute)
			cutoff := h.Cutoff(week)
			for stamp, at := range made {
				if age := h.now.Sub(at); !stamp.After(cutoff) && age < week {
					t.Fatalf("seed %d, step %d: a stamp expired after %v", seed, step, age)
				}
			}
		}
		h.shift = 0
		stamp := h.Now()
		if h.pass(week); !h.expired(stamp) {
			t.Errorf("seed %d: expiry did not recover", seed)
		}
	}
}

func TestFrequentRestarts(t *testing.T) {
	h := newHost(t)
	h.shift = -50 * 365 * day // once, long ago
	h.Now()
	h.pass(time.Hour)
	h.shift = 0
	stamp, ran := h.Now(), time.Duration(0)
	for ; !h.expired(stamp) && ran < 2*week; ran += 30 * time.Minute { // more restarts than segments
		h.pass(30 * time.Minute)
		h.save()
		h.pass(time.Minute)
		h.boot()
	}
	if ran < week || ran > week+time.Hour || len(h.line.segments) > maxSegments {
		t.Errorf("expired after running for %v, with %d segments", ran, len(h.line.segments))
	}
}

// A process that is killed keeps most of its running time, and an idle one writes nothing.
func TestRunSaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opt := Options{Path: filepath.Join(t.TempDir(), "clock"), Log: slog.New(slog.DiscardHandler)}
		c := Open(opt)
		ctx, stop := context.WithCancel(t.Context())
		go c.Run(ctx)
		saved := func() time.Duration { synctest.Wait(); return Open(opt).base }
		if time.Sleep(2 * time.Second); saved() != 0 {
			t.Errorf("an idle clock saved %v", saved())
		}
		c.Cutoff(week)
		if time.Sleep(2 * time.Second); saved() != 3*time.Second {
			t.Errorf("after 4s, %v is saved", saved())
		}
		if stop(); saved() != 4*time.Second {
			t.Errorf("after a stop at 4s, %v is saved", saved())
		}
	})
}

func TestWithoutRecord(t *testing.T) {
	h := newHost(t)
	old, fresh := h.now.Add(-week), h.now.Add(-time.Hour)
	if h.expired(old) {
		t.Error("a store with an unknown past expired a stamp at once")
	}
	h.opt.LastRun, h.shift = h.now, 30*day
	if h.boot(); !h.expired(old) || h.expired(fresh) {
		t.Errorf("after an upgrade at %v with the clock ahead, the cutoff is %v", h.now, h.Cutoff(week))
	}
	if err := os.WriteFile(h.opt.Path, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if h.boot(); h.expired(old) {
		t.Error("a damaged record expired a stamp at once")
	}
}

func TestOtherHosts(t *testing.T) {
	for _, c := range []struct {
		own           time.Duration
		others        []time.Duration
		stamp, cutoff time.Duration // relative to a correct clock
	}{
		{own: day, others: []time.Duration{0, 0}},
		{own: -day, others: []time.Duration{0, 0}},
		{others: []time.Duration{day, 0}},
		{others: []time.Duration{-day, 0}},
		{others: []time.Duration{-day, 0, 0}},
		{own: day, others: []time.Duration{0, 0, 0}},
		// Two clocks cannot outvote each other, so both errors delay expiry.
		{own: day, others: []time.Duration{0}, stamp: day},
		{own: -day, others: []time.Duration{0}, cutoff: -day},
		{others: []time.Duration{day}, stamp: day},
		{others: []time.Duration{-day}, cutoff: -day},
		// Delayed messages must not make a stamp early.
		{others: []time.Duration{-time.Minute, -time.Minute}, cutoff: -time.Minute},
	} {
		h := newHost(t)
		for i, shift := range c.others {
			h.Observe(fmt.Sprint(i), h.now.Add(shift))
		}
		h.shift = c.own
		h.pass(time.Minute)
		if stamp, cutoff := h.Now().Sub(h.now), h.Cutoff(week).Sub(h.now)+week; stamp != c.stamp || cutoff != c.cutoff {
			t.Errorf("%+v: the stamp is off by %v, the cutoff by %v", c, stamp, cutoff)
		}
		if h.pass(readingLifetime); !h.Cutoff(week).IsZero() {
			t.Errorf("%+v: silent hosts still count", c)
		}
	}
}

// Two processes count their running time once, and one wrong clock expires nothing early.
func TestShared(t *testing.T) {
	for _, shift := range []time.Duration{0, 30 * day, -2 * day} {
		a, b := newHost(t), newHost(t)
		b.shift = shift
		views := []*Shared{{source: a.newSource()}, {source: b.newSource()}}
		record, stamp := NewRecord(a.now), earlier(a.now, b.Now())
		record = views[1].Sync(record)
		for age := time.Duration(0); age <= week+time.Hour; age += time.Hour {
			for i, v := range views {
				record = v.Sync(record)
				if expired := !stamp.After(v.Cutoff(week)); age != week && expired != (age > week) {
					t.Fatalf("shift %v, process %d: expired is %v after %v", shift, i, expired, age)
				}
			}
			a.pass(time.Hour)
			b.pass(time.Hour)
		}
	}
}

func FuzzTimeline(f *testing.F) {
	f.Add(NewRecord(time.Unix(2e9, 0)))
	f.Add([]byte{timelineFormat})
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := parseTimeline(b); err == nil && !bytes.Equal(l.encode(), b) {
			t.Errorf("%x is encoded as %x", b, l.encode())
		}
	})
}
