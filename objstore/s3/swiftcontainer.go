package s3

import (
	"net/http"
	"net/url"

	"pillarbox/objstore/s3/internal/swift"
)

// This file creates and configures Swift containers.

func (q *request) containerMetadata() (swiftMetadata, error) {
	if q.b.rec.Owner == "" {
		return swiftMetadata{}, nil
	}
	owner, err := q.g.owner(q.ctx, q.b)
	if err != nil {
		return swiftMetadata{}, err
	}
	return q.g.readMetadata(q.ctx, q.b.dir, owner)
}

// changeContainer needs the permission to tag the bucket. Only the owner may change
// a TempURL key, because its holder acts as the owner.
func (s *swiftRequest) changeContainer(changes metadataChanges) error {
	if len(changes) == 0 {
		_, err := s.open(http.MethodHead, s.path, nil, nil)
		return err
	}
	q, err := s.open(http.MethodPut, s.path, url.Values{"tagging": nil}, nil)
	if err != nil {
		return err
	}
	for name := range changes {
		if isTempURLKey(name) && !q.isOwner() {
			return failWith("AccessDenied", "Only the container's owner may change its TempURL keys.")
		}
	}
	owner, err := s.g.owner(s.ctx, q.b)
	if err != nil {
		return err
	}
	return s.g.changeMetadata(s.ctx, q.b.dir, owner, changes)
}

func (s *swiftRequest) postContainer() error {
	if err := s.changeContainer(s.metadataChanges("Container")); err != nil {
		return err
	}
	return s.done(http.StatusNoContent)
}

func (s *swiftRequest) putContainer() error {
	changes, status := s.metadataChanges("Container"), http.StatusAccepted
	if err := checkMetadataSize(changes); err != nil {
		return err
	}
	q, err := s.open(http.MethodHead, s.path, nil, nil)
	switch {
	case hasCode(err, "NoSuchBucket"):
		if !swift.ValidContainerName(s.bucket) {
			return failWith("InvalidBucketName", "A container name has up to 255 letters, digits, dots, hyphens and underscores, and starts with a letter or digit.")
		}
		if q, err = s.open(http.MethodPut, s.path, nil, nil); err == nil {
			status, err = http.StatusCreated, q.op.do(q)
		}
	case hasCode(err, "AccessDenied") && !q.isOwner():
		err = fail("BucketAlreadyExists")
	}
	if err == nil && len(changes) > 0 {
		err = s.changeContainer(changes)
	}
	if err != nil {
		return err
	}
	return s.done(status)
}
