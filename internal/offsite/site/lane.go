package site

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/rare"
	"pillarbox/internal/siteapi"
	"pillarbox/internal/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// lane keeps some volumes of the standby current. Each commit takes a volume from one state
// that it had at the primary to a later one, with all bodies of that state.
type lane struct {
	*stream
	id     siteapi.Lane
	source uint32 // the primary's group

	w      *writer
	at     osd.Entry // of the source's log, with the writes in w; zero if a comparison must come first
	chunks chunkCache
	// gap means that the uncommitted writes name a body that the primary has freed. They can
	// only be committed together with the log up to the present.
	gap bool

	bookmark uint64 // in the source group; see history.go
	diverged bool   // the standby's volumes may be of another history
	// children start after the first check of the bookmark. They have split off this lane, so
	// that bookmark may cover their volumes, and their claim would delete it.
	children []*lane

	mu      sync.Mutex // guards the rest
	asOf    time.Time  // the standby has everything that was committed by then
	err     error
	failing time.Time // since when
}

func (l *lane) run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		if err := l.catchUp(ctx); err != nil {
			l.w = nil
			l.mu.Lock()
			if l.err == nil {
				l.failing = began
			}
			l.err = err
			l.mu.Unlock()
		}
		_ = wait.Sleep(ctx, pollEvery-time.Since(began)) // the loop checks ctx
	}
}

func (l *lane) reached(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asOf, l.err = t, nil
}

func (l *lane) catchUp(ctx context.Context) error {
	if l.w == nil {
		if err := l.reset(ctx); err != nil {
			return err
		}
	}
	if l.at != (osd.Entry{}) {
		if err := l.followLog(ctx); !errors.Is(err, errLogLost) {
			return err
		}
		if err := l.reset(ctx); err != nil {
			return err
		}
	}
	if err := l.comparing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.comparing.Release(1)
	if l.diverged {
		if err := l.dropDiffering(ctx); err != nil {
			return err
		}
	}
	// The first pass skips the volumes with a gap, so that the second has little to stage.
	if done, err := l.compare(ctx, false); err != nil || done {
		return err
	}
	_, err := l.compare(ctx, true)
	return err
}

// position is the stored form of lane.at and lane.bookmark.
type position struct {
	Group    uint32
	At       osd.Entry
	Bookmark uint64 // absent if an older release stored the position
}

// reset discards the uncommitted writes.
func (l *lane) reset(ctx context.Context) error {
	w, stored, err := l.to.claim(ctx, l.toMap, l.id)
	l.w, l.at, l.gap = w, osd.Entry{}, false
	w.limit = cmp.Or(l.batchBytes, w.limit)
	if err != nil {
		return err
	}
	var p position
	_, absent := binary.Decode(slices.Concat(stored, make([]byte, 8)), binary.BigEndian, &p)
	l.bookmark, l.diverged = p.Bookmark, absent != nil && l.to.Map().Site.Handover == objstore.HandoverForked
	if l.bookmark > 0 {
		if err := l.checkBookmark(ctx, p.Group, osd.Entry{}); err != nil {
			return err
		}
	}
	if p.Group == l.source {
		l.at = p.At
	} else {
		l.bookmark = 0
	}
	for _, child := range l.children {
		l.tasks.Go(func() { child.run(ctx) })
	}
	l.children = nil
	return nil
}

// partMode returns the mode for writes that do not end a commit. Until its first complete
// copy, a standby cannot be promoted, and staging would only double the work.
func (l *lane) partMode() siteapi.Mode {
	if l.asOf.IsZero() && !l.to.Map().Site.Seeded && !l.diverged {
		return siteapi.Direct
	}
	return siteapi.Stage
}

func (l *lane) add(ctx context.Context, d volume.Delta) error {
	for _, w := range d {
		l.received.Add(int64(sizeOf(w)))
	}
	if l.w.add(d...); !l.w.full() {
		return nil
	}
	if err := l.copyChunks(ctx); err != nil {
		return err
	}
	rare.HitIf(rare.StandbyStaged, l.partMode() == siteapi.Stage)
	return l.w.flush(ctx, l.partMode(), l.partMode(), nil)
}

func (l *lane) copyChunks(ctx context.Context) error {
	freed, err := l.copier.copyNamed(ctx, l.w.pending, &l.chunks)
	l.gap = l.gap || freed
	return err
}

// commit applies the writes since the last commit, unless they have a gap.
func (l *lane) commit(ctx context.Context) error {
	if err := l.copyChunks(ctx); err != nil || l.gap {
		rare.HitIf(rare.StandbyGap, l.gap)
		return err
	}
	stored, err := binary.Append(nil, binary.BigEndian, position{l.source, l.at, l.bookmark})
	if err != nil {
		return err
	}
	return l.w.flush(ctx, l.partMode(), siteapi.Commit, stored)
}

var errLogLost = errors.New("the primary has discarded log entries before they were copied; the link may be too slow")

func (l *lane) followLog(ctx context.Context) error {
	if err := l.following.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.following.Release(1)
	for {
		asked := time.Now()
		c, err := l.from.Changes(ctx, l.fromMap, l.source, l.at)
		if errors.Is(err, objstore.Stale) {
			return errLogLost
		}
		if err == nil && len(c.Delta) > 0 {
			err = l.checkBookmark(ctx, l.source, c.Last)
		}
		if err == nil && (c.Last != l.at || l.gap) {
			l.at, l.gap = c.Last, l.gap && c.More
			if err = l.add(ctx, c.Delta); err == nil {
				err = l.commit(ctx)
			}
		}
		if err != nil {
			return err
		}
		if !c.More && !l.gap {
			l.chunks = nil
			l.reached(asked)
			return nil
		}
	}
}

// compare copies the differences between snapshots of both sites. A volume with a gap is
// skipped, or, in the last pass, committed later with the log.
func (l *lane) compare(ctx context.Context, last bool) (done bool, _ error) {
	rare.Hit(rare.StandbyCompared)
	opened, skipped := time.Now(), false
	head, err := l.eachDifference(ctx, func() error {
		if l.at = (osd.Entry{}); l.gap && last {
			return nil
		}
		if err := l.commit(ctx); err != nil || !l.gap || last {
			return err
		}
		skipped = true
		return l.reset(ctx)
	})
	if err != nil || skipped {
		return false, err
	}
	l.at = head
	if err := l.commit(ctx); err != nil {
		return false, err
	}
	if !l.gap {
		l.reached(opened)
	}
	return true, l.followLog(ctx)
}

// eachDifference adds the writes of each volume that differs, and then calls end.
func (l *lane) eachDifference(ctx context.Context, end func() error) (head osd.Entry, _ error) {
	to, err := l.to.Snapshot(ctx, l.toMap, l.w.pg, nil)
	if err != nil {
		return head, err
	}
	defer to.Close()
	from, err := l.from.Snapshot(ctx, l.fromMap, l.source, nil)
	if err != nil {
		return head, err
	}
	defer from.Close()
	head = osd.Entry{Index: from.Head().Index, Term: from.Head().Term}
	if err := l.checkBookmark(ctx, l.source, head); err != nil {
		return head, err
	}
	return head, from.Differing(ctx, to, func(vol objstore.VolumeID, exists bool) (err error) {
		complete := true
		switch {
		case !l.id.Holds(vol):
			return nil
		case exists && !l.diverged:
			complete, err = from.Diff(ctx, to, vol, func(d volume.Delta) error { return l.add(ctx, d) })
		default:
			err = to.Keys(ctx, vol, func(w volume.Write) error { return l.add(ctx, volume.Delta{{Key: w.Key}}) })
		}
		if err != nil {
			return err
		}
		l.gap = l.gap || !complete
		return end()
	})
}
