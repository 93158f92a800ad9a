package s3

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

// caller is the user of one request, in either protocol.
type caller struct {
	store *store
	ctx   context.Context
	user  *User // nil: anonymous
	now   time.Time
	facts facts
	// progress extends the connection's deadlines during long work.
	progress func()
	// namedOnly disregards the permissions that a bucket gives to all users.
	namedOnly bool
}

// facts are the parts of a request that policies can test, under their S3 names.
type facts struct {
	header          http.Header
	query           url.Values
	remote          string
	secure          bool
	sigKind, sigHow string
}

// requestMemory covers the records and small buffers of any request.
const requestMemory = 64 << 10

// admit charges the request to its authenticated user.
func (c caller) admit() error {
	budget.Assign(c.ctx, c.user.idOrEmpty())
	return budget.Reserve(c.ctx, requestMemory)
}

// guard decides what a caller may do in a bucket.
type guard struct {
	*bucket
	caller
}

// handle is a bucket that a caller has opened. Its own methods check the caller's permissions.
type handle struct{ guard }

// open applies the caller's grant to a bucket. A read grant reveals mail only to a request that reads.
func (c caller) open(name string, reading bool) (*handle, error) {
	b, err := c.store.loadBucket(c.ctx, name)
	if err != nil {
		return nil, err
	}
	b.right = c.store.right(c.ctx, c.user, b.name, b.dir)
	b.showMail = b.right == rightWrite || b.right == rightRead && reading
	b.namesake = c.user != nil && c.user.ID == b.rec.Owner && !b.rec.Bound.holds(b.dir, c.user, b.right)
	return &handle{guard{b, c}}, nil
}

// createBucket creates a bucket that the caller owns. It fails with Exist if the name is taken.
func (c caller) createBucket(name string, rec bucketRecord) error {
	ns := c.store.ns
	a, err := ns.MakeAccount(c.ctx, objstore.Create{Parent: topDir, Name: name, Mode: objstore.ModeDir | 0o700, Uid: c.user.Uid, Gid: c.user.Gid})
	if err != nil {
		return fmt.Errorf("create bucket %s: %w", name, err)
	}
	rec.Owner, rec.Created, rec.Bound = c.user.ID, c.now.UTC(), &binding{Dir: a.Ino, OwnerCreated: c.user.Created}
	return commitRecord(c.ctx, ns, a.Ino, bucketAttr, &rec)
}
