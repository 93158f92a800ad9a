package client

import (
	"context"
	"errors"
	"time"

	"pillarbox/internal/core/mutable"
	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
)

const (
	coverageLifetime = time.Minute
	coverageTimeout  = time.Second
)

// shipCoverage is a cached result of reading mutable.UnshippedAttr.
type shipCoverage struct {
	omitsBodies bool
	expires     time.Time
}

// shippingOmitsBodies reports whether a restore of the shipped data would lack the bodies in
// OSD pools. It keeps its last result if the root volume is unreadable, so that accounts do not depend on it.
func (c *Client) shippingOmitsBodies(ctx context.Context) bool {
	last := c.coverage.Load()
	if last != nil && c.now.Load().only == nil && time.Now().Before(last.expires) {
		return last.omitsBodies
	}
	ctx, cancel := context.WithTimeout(ctx, coverageTimeout)
	defer cancel()
	_, err := c.GetXattr(ctx, objstore.VolumeRoot(objstore.RootVolume), mutable.UnshippedAttr)
	omits := err == nil || !errors.Is(err, objstore.NoAttr) && last != nil && last.omitsBodies
	c.coverage.Store(&shipCoverage{omitsBodies: omits, expires: time.Now().Add(coverageLifetime)})
	return omits
}

// retainedFor returns the cache for the data of a read, or nil. Only mutable files are worth
// retaining: a mail server reads them again after each change by another host.
func (c *Client) retainedFor(ctx context.Context) *retained.Cache {
	if !mutable.IsMarked(ctx) {
		return nil
	}
	return c.cache.Retained()
}
