package wallclock

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"pillarbox/objstore"
)

const (
	maxSegments = 256

	timelineFormat = 1
	headSize       = 1 + 8
	segmentSize    = 8 + 8
)

// timeline records what the wall clock showed over a store's running time, which is
// monotonic and stands still while the store is stopped. A stop therefore looks like a
// forward jump: nothing on one host can tell the two apart.
type timeline struct {
	running  time.Duration
	segments []segment // oldest first
}

// segment is a stretch of running time without a jump. It lasts until the next one starts.
type segment struct {
	start time.Duration
	wall  time.Time // at start
}

func (s segment) at(running time.Duration) time.Time { return s.wall.Add(running - s.start) }

// jumpTo returns how far the wall clock jumped between s and next.
func (s segment) jumpTo(next segment) time.Duration { return next.wall.Sub(s.at(next.start)) }

// timelineUntil returns the timeline of a clock that was always correct until t.
// It is empty if t is zero.
func timelineUntil(t time.Time) timeline {
	if t.IsZero() {
		return timeline{}
	}
	const always = objstore.MaxTrashRetention
	return timeline{running: always, segments: []segment{{0, t.Add(-always)}}}
}

// advance records a reading of both clocks, and returns the jump that it shows, or 0.
func (l *timeline) advance(running time.Duration, wall time.Time) (jump time.Duration) {
	l.running = running
	now := segment{running, wall}
	if n := len(l.segments); n > 0 {
		if jump = l.segments[n-1].jumpTo(now); jump.Abs() < precision {
			return 0
		}
	}
	if len(l.segments) >= maxSegments {
		l.mergeSmallestJump()
	}
	l.segments = append(l.segments, now)
	return jump
}

// mergeSmallestJump joins two segments. The result keeps the earlier of their clocks,
// which can only delay expiry.
func (l *timeline) mergeSmallestJump() {
	s, best := l.segments, 0
	for i := range len(s) - 1 {
		if s[i].jumpTo(s[i+1]).Abs() < s[best].jumpTo(s[best+1]).Abs() {
			best = i
		}
	}
	s[best].wall = earlier(s[best].wall, s[best+1].at(s[best].start))
	l.segments = slices.Delete(s, best+1, best+2)
}

// cutoff returns a time before all that the wall clock showed within the last retention
// of running time. It returns zero if the timeline is shorter.
func (l *timeline) cutoff(retention time.Duration) time.Time {
	from, lowest := l.running-retention, time.Unix(1<<40, 0)
	for _, s := range slices.Backward(l.segments) {
		if s.start <= from {
			return earlier(lowest, s.at(from))
		}
		lowest = earlier(lowest, s.wall.Add(-precision)) // a stamp can equal s.wall
	}
	return time.Time{}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func (l *timeline) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{timelineFormat}, uint64(l.running))
	for _, s := range l.segments {
		b = binary.BigEndian.AppendUint64(b, uint64(s.start))
		b = binary.BigEndian.AppendUint64(b, uint64(s.wall.UnixMicro()))
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

var errDamaged = errors.New("the file is damaged or has a newer format")

func parseTimeline(b []byte) (timeline, error) {
	end := len(b) - crc32.Size
	if end < headSize || (end-headSize)%segmentSize != 0 || b[0] != timelineFormat || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return timeline{}, errDamaged
	}
	l := timeline{running: time.Duration(binary.BigEndian.Uint64(b[1:]))}
	for s := range slices.Chunk(b[headSize:end], segmentSize) {
		l.segments = append(l.segments, segment{time.Duration(binary.BigEndian.Uint64(s)), time.UnixMicro(int64(binary.BigEndian.Uint64(s[8:])))})
	}
	return l, nil
}
