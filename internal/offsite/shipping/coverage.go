package shipping

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
	"pillarbox/objstore/keep"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

const (
	countWait = 500 * time.Millisecond // how long a request waits for a count that it has started
	countRest = 100                    // the pause after a count, as a multiple of its duration
)

var errCounting = errors.New("the count is in progress")

// gap summarizes the bodies that log shipping leaves out. It is read from counters.
type gap struct {
	bytes   int64 // of file data in OSD pools, unless it is known to have copies
	copying bool  // the copies of those bytes are being made
	refused int   // bodies of external pools that the provider rejects
	missing int   // bodies of OSD pools that could not be copied
}

func (g gap) String() string {
	var causes []string
	if size := humanize.IBytes(uint64(max(g.bytes, 0))); g.copying {
		causes = append(causes, "the bodies in OSD pools ("+size+") are being checked and copied")
	} else if g.bytes != 0 {
		causes = append(causes, size+" of file data is in OSD pools, and --ship-bodies is off")
	}
	if g.missing > 0 {
		causes = append(causes, fmt.Sprintf("%s in OSD pools %s unreadable or rejected by the provider (see the log)", plural.Count(g.missing, "body", "bodies"), plural.Word(g.missing, "is", "are")))
	}
	if g.refused > 0 {
		causes = append(causes, fmt.Sprintf("the provider rejects %s", plural.Count(g.refused, "body", "bodies")))
	}
	return strings.Join(causes, ", and ")
}

// sameKind reports whether the count for one gap approximates that for another.
func (g gap) sameKind(other gap) bool { return (g.bytes == 0) == (other.bytes == 0) }

// coverage knows how many files a rebuild could not restore. It scans the store
// only after the gap has changed, and for at most 1% of the time.
type coverage struct {
	gap   func() (_ gap, known bool)
	count func(context.Context) (files int64, _ error)

	tasks sync.WaitGroup

	mu      sync.Mutex
	cancel  context.CancelFunc // of the running count, or nil
	closed  bool
	next    time.Time // no count starts earlier
	counted gap       // to which files belongs
	files   int64
	err     error
}

func newCoverage(src Source, shipper *ship.Shipper) *coverage {
	refused := src.Refused
	if refused == nil {
		refused = func() []keep.Refused { return nil }
	}
	return &coverage{
		gap: func() (gap, bool) {
			copies := shipper.Coverage()
			g := gap{refused: len(refused()), missing: copies.Missing}
			if copies.Scanned {
				return g, true
			}
			pools, known := src.OSD.PoolSpace()
			for _, p := range src.Map().Pools {
				if p.Kind == objstore.DataPool && p.Outside == nil {
					g.bytes += pools[p.ID].Logical
				}
			}
			g.copying = g.bytes > 0 && copies.Enabled
			return g, known && (g.bytes == 0 || copies.Known)
		},
		count: func(ctx context.Context) (int64, error) { return countUncovered(ctx, src, shipper, refused()) },
	}
}

func countUncovered(ctx context.Context, src Source, shipper *ship.Shipper, refused []keep.Refused) (files int64, _ error) {
	cm, copied, lacking := src.Map(), shipper.Coverage().Scanned, map[objstore.ChunkID]bool{}
	for _, r := range refused {
		lacking[r.Chunk] = true
	}
	for _, id := range shipper.MissingCopies() {
		lacking[id] = true
	}
	vols, err := VolumesOf(src.OSD)
	if err != nil {
		return 0, err
	}
	var last objstore.Ino
	for _, vol := range vols {
		err := EachExtent(ctx, ViewerOf(src.OSD), vol, func(_ volume.View, file *objstore.Attr, e objstore.Extent) {
			if file.Ino != last && e.Kind == objstore.Pooled && (!copied && cm.OutsideOf(e.Chunk) == nil || lacking[e.Chunk]) {
				files, last = files+1, file.Ino
			}
		})
		if err != nil {
			return 0, err
		}
	}
	return files, nil
}

// measure returns the gap and the latest count of its files. An error says why the count is unknown.
func (c *coverage) measure() (_ gap, files int64, _ error) {
	g, known := c.gap()
	if !known {
		return g, 0, errCounting
	}
	if g == (gap{}) {
		return g, 0, nil
	}
	if done := c.startCount(g); done != nil {
		select {
		case <-done:
		case <-time.After(countWait):
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil && (c.files == 0 || !g.sameKind(c.counted)) { // no count has seen this gap yet
		return g, 0, errCounting
	}
	return g, c.files, c.err
}

// startCount starts a count if one is due, and returns a channel that its end closes.
func (c *coverage) startCount(g gap) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.cancel != nil || time.Now().Before(c.next) || g == c.counted && c.files > 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	done, began := make(chan struct{}), time.Now()
	c.tasks.Go(func() {
		defer close(done)
		defer cancel()
		files, err := c.count(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.counted, c.files, c.err, c.cancel = g, files, err, nil
		c.next = time.Now().Add(countRest * time.Since(began))
	})
	return done
}

// report returns the number of files for status, or nil while it is unknown.
func (c *coverage) report() *int64 {
	if _, files, err := c.measure(); err == nil {
		return &files
	}
	return nil
}

// problem returns nil only if every file is known to be covered.
func (c *coverage) problem() error {
	g, files, err := c.measure()
	switch {
	case g == (gap{}) && err == nil:
		return nil
	case g == (gap{}):
		return objstore.PoolNotCovered.Errorf("it is not known yet whether log shipping covers every file: %w", err)
	case err != nil:
		return objstore.PoolNotCovered.Errorf("a restore would lack some files: %s; their number is unknown: %w", g, err)
	case g.copying:
		return objstore.PoolNotCovered.Errorf("a restore would still lack up to %s: %s", plural.Count(files, "file", "files"), g)
	}
	return objstore.PoolNotCovered.Errorf("a restore would lack %s: %s", plural.Count(files, "file", "files"), g)
}

// close ends a running count.
func (c *coverage) close() {
	c.mu.Lock()
	if c.closed = true; c.cancel != nil {
		c.cancel()
	}
	c.mu.Unlock()
	c.tasks.Wait()
}
