package watch

import (
	"context"
	"maps"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Status says whether an account may have a watch. A watch is more likely at higher values.
type Status uint8

// The statuses of an account.
const (
	Unwatched   Status = iota // two scans have found no watch
	Unconfirmed               // one scan has found no watch, and a second one is scheduled
	Unknown                   // a scan is scheduled
	Watched                   // a scan has found a watch, or cannot rule one out
)

const (
	minScanPause = 300 * time.Millisecond
	// Scans may use 1/cpuShare of one CPU, and save up that allowance for maxCredit.
	cpuShare  = 20
	maxCredit = 30 * time.Second

	// Events in a watched account cause a background scan after refreshAfter, and wait for
	// a scan after expireAfter. Both count from the time at which the next scan is allowed.
	refreshAfter = 5 * time.Second
	expireAfter  = 15 * time.Second

	// auditInterval separates the scans that check whether events were discarded wrongly.
	auditInterval = 30 * time.Second
	// auditTime is how long the tracker remembers that it has discarded an account's event.
	auditTime = 10 * time.Minute
	// maxAccessed is the number of accessed accounts above which an audit runs to prune them.
	maxAccessed = 1 << 16

	// Evictions are minEvictPause apart for accounts that were accessed since the last one,
	// and maxEvictPause otherwise.
	minEvictPause = time.Minute
	maxEvictPause = 10 * time.Minute
)

// Config connects a Tracker to the mount.
type Config struct {
	// Window is how long after an access a program can add a watch without another request.
	Window time.Duration
	// Scan lists the watches.
	Scan func() Result
	// Evict runs after an incomplete scan. It drops unused inodes from the kernel's cache.
	// A watch pins its inode, so the mount can then ignore the events of all uncached inodes.
	Evict func(context.Context)
	// Missed receives watched inodes whose events may have been discarded.
	Missed func(objstore.Ino)
}

// Tracker classifies accounts, and schedules the scans that it needs for that.
type Tracker struct {
	config Config
	wanted chan struct{} // requests a scan

	mu             sync.Mutex                      // a leaf
	windowEnds     map[objstore.VolumeID]time.Time // until when each account can gain a watch
	firstWindowEnd time.Time                       // the same for accesses that an earlier worker has served
	discarded      map[objstore.VolumeID]time.Time // when each account was last reported as Unwatched
	needsAudit     bool                            // discarded has changed since the last scan
	last, previous scan
	paidUntil      time.Time     // scans have used the allowance up to this time
	nextScan       time.Time     // the earliest start
	scanned        chan struct{} // closed and replaced after each scan
}

type scan struct {
	Result
	started time.Time // zero before the first scan
}

func (s *scan) found(vol objstore.VolumeID) bool { return len(s.Inodes[vol]) > 0 }

// rulesOut reports whether the scan shows that vol had no watch at the given time.
func (s *scan) rulesOut(vol objstore.VolumeID, at time.Time) bool {
	return s.Complete && !s.started.Before(at) && !s.found(vol)
}

// NewTracker returns a tracker that scans only while Run is active.
func NewTracker(config Config) *Tracker {
	return &Tracker{
		config:         config,
		wanted:         make(chan struct{}, 1),
		windowEnds:     map[objstore.VolumeID]time.Time{},
		firstWindowEnd: time.Now().Add(config.Window),
		discarded:      map[objstore.VolumeID]time.Time{},
		scanned:        make(chan struct{}),
	}
}

// Accessed records that the mount is about to send the kernel attributes from an account.
func (t *Tracker) Accessed(vol objstore.VolumeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.windowEnds[vol] = time.Now().Add(t.config.Window)
}

// Scanned returns a channel that is closed when the next scan ends.
func (t *Tracker) Scanned() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.scanned
}

// Status classifies an account for an event that arrived at the given time. After Unknown
// or Unconfirmed, the caller should ask again when the next scan has ended.
func (t *Tracker) Status(vol objstore.VolumeID, arrived time.Time) Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	status := t.classify(vol, arrived)
	switch {
	case status == Unwatched:
		t.discarded[vol], t.needsAudit = time.Now(), true
	case status != Watched, t.last.Complete && time.Since(t.nextScan) > refreshAfter:
		wait.Kick(t.wanted)
	}
	return status
}

func (t *Tracker) classify(vol objstore.VolumeID, arrived time.Time) Status {
	windowEnd, accessed := t.windowEnds[vol]
	if !accessed {
		windowEnd = t.firstWindowEnd
	}
	// A watch that is entitled to the event was added before this time.
	addedBy := arrived
	if windowEnd.Before(addedBy) {
		addedBy = windowEnd
	}
	switch overdue := time.Since(t.nextScan); {
	case t.last.started.IsZero():
		return Unknown
	case !t.last.Complete:
		if overdue >= 0 && (windowEnd.After(t.last.started) || time.Since(t.last.started) > maxEvictPause) {
			return Unknown
		}
		return Watched
	case t.last.found(vol):
		if overdue > expireAfter {
			return Unknown
		}
		return Watched
	case !t.last.rulesOut(vol, addedBy):
		return Unknown
	case !t.previous.rulesOut(vol, addedBy):
		return Unconfirmed
	}
	return Unwatched
}

// Run scans on demand until ctx ends. It may be called again afterwards.
func (t *Tracker) Run(ctx context.Context) {
	audit := time.NewTicker(auditInterval)
	defer audit.Stop()
	for {
		requested := false
		select {
		case <-t.wanted:
			requested = true
		case <-audit.C:
		case <-ctx.Done():
			return
		}
		t.mu.Lock()
		needed, pause := requested || t.needsAudit || len(t.windowEnds) > maxAccessed, time.Until(t.nextScan)
		t.mu.Unlock()
		if !needed || wait.Sleep(ctx, pause) != nil {
			continue
		}
		started := time.Now()
		result := t.config.Scan()
		if !result.Complete {
			t.config.Evict(ctx)
		}
		for _, ino := range t.record(scan{result, started}) {
			t.config.Missed(ino)
		}
	}
}

// record stores a scan. It returns the watches that have appeared without an access, in
// accounts whose events were discarded. Their descriptors were in transit during two scans.
func (t *Tracker) record(s scan) (missed []objstore.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.previous, t.last, t.needsAudit = t.last, s, false
	debt := max(time.Until(t.paidUntil), -maxCredit) + cpuShare*s.CPUTime
	t.paidUntil, t.nextScan = time.Now().Add(debt), time.Now().Add(max(minScanPause, debt))
	if !s.Complete {
		t.nextScan = time.Now().Add(minEvictPause)
	}
	for vol, at := range t.discarded {
		switch {
		case t.windowEnds[vol].After(at), time.Since(at) > auditTime:
			delete(t.discarded, vol)
		case s.found(vol):
			missed = append(missed, s.Inodes[vol]...)
			delete(t.discarded, vol)
		}
	}
	maps.DeleteFunc(t.windowEnds, func(_ objstore.VolumeID, end time.Time) bool { return end.Before(t.previous.started) })
	select {
	case <-t.wanted: // callers that need another scan will ask again
	default:
	}
	close(t.scanned)
	t.scanned = make(chan struct{})
	return missed
}
