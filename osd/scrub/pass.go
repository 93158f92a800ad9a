package scrub

import (
	"context"
	"errors"
	"slices"
	"time"

	"pillarbox/objstore"
)

// saveInterval bounds the work that a crash makes a scrub repeat.
const saveInterval = 5 * time.Second

var errPaused = errors.New("scheduled scrubs are turned off")

// Progress describes an unfinished scrub.
type Progress struct {
	Started     time.Time
	Running     bool // false while it waits to resume
	Groups      int  // placement groups that it is done with
	TotalGroups int
	Chunks      int
	TotalChunks int // 0 until the chunks are counted
}

// position is the saved state of an unfinished scrub.
type position struct {
	Started time.Time `json:"started"`

	Known    []uint32 `json:"known,omitempty"`    // groups that the OSD has hosted during the scrub
	Pending  []uint32 `json:"pending,omitempty"`  // groups to compare
	Done     []uint32 `json:"done,omitempty"`     // groups that need no further attempt
	Skipped  []uint32 `json:"skipped,omitempty"`  // those of Done that were not fully compared
	Compared int      `json:"compared,omitempty"` // the number that were

	After    objstore.ChunkID `json:"after"`            // chunks up to this one are verified
	Placed   objstore.ChunkID `json:"placed,omitzero"`  // the position of a DiskReader's EachChunk
	Offset   uint64           `json:"offset,omitempty"` // and of its ReadDisk
	Total    int              `json:"total"`
	Chunks   int              `json:"chunks"`
	Healed   int              `json:"healed,omitempty"`
	Bad      int              `json:"bad,omitempty"`
	Unlisted int              `json:"unlisted,omitempty"` // those of Bad that the damage list had no room for

	FilesChecked map[uint32]uint64 `json:"files_checked,omitempty"` // see Result
	CoveredAt    map[uint32]int64  `json:"covered_at,omitempty"`
	Inconsistent []string          `json:"inconsistent,omitempty"`
}

// pass is one run of a scrub, from a position to the end or to an interruption.
// It only appends to its slices or replaces them, so copies of its position stay valid.
type pass struct {
	position
	s         *Scrubber
	scheduled bool
	savedAt   time.Time
	rate      int       // bytes per second; 0 means no limit
	due       time.Time // when the work so far should have ended
}

func (p *pass) run(ctx context.Context) error {
	p.plan()
	p.findGroups()
	p.s.publish(p.position)
	p.save()
	err := p.verifyDatabase(ctx)
	if err == nil {
		err = p.compareGroups(ctx)
	}
	if err == nil {
		err = p.verifyChunks(ctx)
	}
	if err == nil {
		err = p.compareGroups(ctx) // leadership may have returned since a restart
	}
	if err != nil {
		p.save()
	}
	return err
}

// advance publishes the position after a step, and saves it now and then.
func (p *pass) advance() error {
	p.s.publish(p.position)
	if p.s.clock.Since(p.savedAt) < saveInterval {
		return nil
	}
	p.save()
	if p.scheduled && p.s.store.Paused() {
		return errPaused
	}
	return nil
}

// save only logs a failure, so that an OSD with a full disk is still verified.
func (p *pass) save() {
	if err := p.s.save(); err != nil {
		p.s.log.Warn("cannot save the position of the scrub; a restart will repeat more of it", "err", err)
	}
	p.savedAt = p.s.clock.Now()
}

// findGroups returns the groups that the OSD leads, and adds them to Pending. It also
// adds each group that split off an uncompared one, whichever OSD leads it.
func (p *pass) findGroups() (led []uint32) {
	first := p.Known == nil
	for _, g := range p.s.store.Groups() {
		inherited := false
		if !slices.Contains(p.Known, g.PG) {
			inherited = !first && (slices.Contains(p.Pending, g.Parent) || slices.Contains(p.Skipped, g.Parent))
			p.Known = append(p.Known, g.PG)
		}
		if g.Leads {
			led = append(led, g.PG)
		}
		if (g.Leads || inherited) && !slices.Contains(p.Pending, g.PG) && !slices.Contains(p.Done, g.PG) {
			p.Pending = append(p.Pending, g.PG)
		}
	}
	return led
}

// compareGroups compares the pending groups that the OSD leads. The others stay pending.
func (p *pass) compareGroups(ctx context.Context) error {
	tried := map[uint32]bool{}
	for {
		led := p.findGroups()
		i := slices.IndexFunc(led, func(pg uint32) bool { return !tried[pg] && slices.Contains(p.Pending, pg) })
		if i < 0 {
			return nil
		}
		pg := led[i]
		tried[pg] = true
		done, err := p.checkGroup(ctx, pg)
		if err != nil {
			return err
		}
		p.findGroups() // while pg is still pending: it may have split during the comparison
		if !done {
			continue
		}
		p.Pending = slices.DeleteFunc(slices.Clone(p.Pending), func(other uint32) bool { return other == pg })
		if err := p.advance(); err != nil {
			return err
		}
	}
}

// count adds a repair or damage to the result.
func (p *pass) count(state chunkState) {
	switch state {
	case repaired:
		p.Healed++
	case damaged:
		p.Bad++
	case unlisted:
		p.Bad++
		p.Unlisted++
	}
}
