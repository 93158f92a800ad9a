package s3

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

type bucketsXML struct {
	XMLName           xml.Name    `xml:"ListAllMyBucketsResult"`
	Xmlns             string      `xml:"xmlns,attr"`
	Owner             ownerXML    `xml:"Owner"`
	Buckets           []bucketXML `xml:"Buckets>Bucket"`
	ContinuationToken string      `xml:",omitempty"`
	Prefix            string      `xml:",omitempty"`
}

type bucketXML struct {
	Name         string
	CreationDate string
}

const xmlTime = "2006-01-02T15:04:05.000Z"

// listBuckets lists those that are the user's, or granted to the user.
func (q *request) listBuckets() error {
	if q.user == nil {
		return q.answerXML(http.StatusOK, &bucketsXML{Xmlns: xmlns}) // nobody has none
	}
	most := 10000
	if s := q.query.Get("max-buckets"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > most {
			return failWith("InvalidArgument", "max-buckets must be a number from 1 to 10000.")
		}
		most = n
	}
	doc := bucketsXML{Xmlns: xmlns, Owner: q.ownerXML(q.user.ID), Prefix: q.query.Get("prefix")}
	err := q.caller().eachBucket(doc.Prefix, q.query.Get("continuation-token"), func(b *handle) bool {
		if len(doc.Buckets) == most {
			doc.ContinuationToken = doc.Buckets[most-1].Name
			return false
		}
		doc.Buckets = append(doc.Buckets, bucketXML{b.name, b.rec.Created.UTC().Format(xmlTime)})
		return true
	})
	if err != nil {
		return err
	}
	return q.answerXML(http.StatusOK, &doc)
}

// eachBucket calls fn for the user's own and granted buckets, by name, until it returns false.
func (c caller) eachBucket(prefix, after string, fn func(*handle) bool) error {
	var names []string
	err := readDir(c.ctx, c.store.ns, topDir, false, func(e objstore.DirEntry) bool {
		if e.Type == objstore.ModeDir && e.Name > after && strings.HasPrefix(e.Name, prefix) {
			names = append(names, e.Name)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("list the buckets: %w", err)
	}
	if err := budget.Reserve(c.ctx, len(names)*entryMemory); err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		b, err := c.open(name, true)
		var e *Error
		if errors.As(err, &e) {
			continue // no bucket, or gone since
		}
		if err != nil {
			return err
		}
		if !b.isOwner() && b.right == "" {
			continue
		}
		if !fn(b) {
			break
		}
	}
	return nil
}

var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

func validBucketName(s string) bool {
	return bucketName.MatchString(s) && !strings.Contains(s, "..") && !strings.Contains(s, ".-") && !strings.Contains(s, "-.") &&
		net.ParseIP(s) == nil && !strings.HasPrefix(s, "xn--")
}

func (q *request) createBucket() error {
	if q.user == nil {
		return fail("AccessDenied")
	}
	if !validBucketName(q.bucket) {
		return fail("InvalidBucketName")
	}
	doc, err := q.document()
	if err != nil {
		return err
	}
	location := ""
	if len(doc) > 0 {
		var x struct {
			XMLName            xml.Name `xml:"CreateBucketConfiguration"`
			LocationConstraint string
		}
		if err := decodeXML(q.ctx, doc, maxEntries, &x); err != nil {
			return err
		}
		// All regions are this store; what the client calls it comes back.
		if location = x.LocationConstraint; len(location) > 63 {
			return fail("InvalidLocationConstraint")
		}
	}
	rec := bucketRecord{Location: location, Ownership: q.r.Header.Get("X-Amz-Object-Ownership")}
	if rec.Ownership != "" && !validOwnership(rec.Ownership) {
		return failWith("InvalidArgument", "Invalid x-amz-object-ownership header.")
	}
	grants, given, err := q.requestACL(q.user.ID, q.user.ID)
	if err != nil {
		return err
	}
	if rec.Ownership == ownerEnforced && given && q.param("X-Amz-Acl") != "private" {
		return failWith("InvalidBucketAclWithObjectOwnership", "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting.")
	}
	rec.Grants = grants
	if strings.EqualFold(q.r.Header.Get("X-Amz-Bucket-Object-Lock-Enabled"), "true") {
		rec.Lock, rec.Versioning = &lockConfig{}, "Enabled"
	}
	if err := q.caller().createBucket(q.bucket, rec); errors.Is(err, objstore.Exist) {
		return q.createAgain(grants)
	} else if err != nil {
		return err
	}
	q.w.Header().Set("Location", "/"+q.bucket)
	return q.done(http.StatusOK)
}

// createAgain makes a bucket that is there: nothing, if it is the user's own.
func (q *request) createAgain(grants []grant) (err error) {
	if q.b, err = q.caller().open(q.bucket, false); err != nil {
		return err
	}
	if !q.b.isOwner() {
		return fail("BucketAlreadyExists")
	}
	if !slices.EqualFunc(grants, q.b.rec.Grants, func(a, b grant) bool { a.Serial = b.Serial; return a == b }) {
		return fail("BucketAlreadyExists")
	}
	q.w.Header().Set("Location", "/"+q.bucket)
	return q.done(http.StatusOK)
}

func (q *request) headBucket() error {
	q.w.Header().Set("X-Amz-Bucket-Region", q.g.opt.Region)
	return q.done(http.StatusOK)
}

// deleteBucket removes a bucket that has no object, no version and no file. What
// directories are left in it go with it.
func (h *handle) deleteBucket() error {
	if err := h.mayBucket("s3:DeleteBucket", ownerOnly); err != nil {
		return err
	}
	b := h.bucket
	if b.rec.Owner == "" || !b.own {
		return fail("AccessDenied")
	}
	b.showMail = true // hidden files count as contents
	empty, err := b.isEmpty(h.ctx)
	if err != nil {
		return err
	}
	if !empty || b.domain {
		return fail("BucketNotEmpty")
	}
	if held, err := holdsMailbox(h.ctx, b.ns, "", objstore.Attr{Ino: b.dir}); err != nil {
		return err
	} else if held {
		return fail("BucketNotEmpty")
	}
	if err := b.removeTree(h.ctx, b.dir, 0, sysDir); err != nil {
		return err
	}
	if sys, err := b.ns.Lookup(h.ctx, b.dir, sysDir); err == nil {
		if err := b.removeTree(h.ctx, sys.Ino, 0, ""); err != nil {
			return err
		}
		if err := b.ns.Remove(h.ctx, objstore.Remove{Parent: b.dir, Name: sysDir, Dir: true, Only: sys.Ino}); err != nil && !isGone(err) {
			return notEmpty(err)
		}
	} else if !isGone(err) {
		return err
	}
	if err := b.ns.Remove(h.ctx, objstore.Remove{Parent: topDir, Name: b.name, Dir: true, Only: b.dir}); err != nil {
		if isGone(err) {
			return fail("NoSuchBucket")
		}
		return notEmpty(err)
	}
	return nil
}

func notEmpty(err error) error {
	if errors.Is(err, objstore.NotEmpty) {
		return fail("BucketNotEmpty")
	}
	return err
}

// now is a moment for ids.
func moment() int64 { return time.Now().UnixNano() }

func (q *request) deleteBucket() error {
	if err := q.b.deleteBucket(); err != nil {
		return err
	}
	return q.done(http.StatusNoContent)
}
