package s3

import (
	"cmp"
	"errors"
	"net/http"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/swift"
)

// This file creates and configures Swift containers.

func containerMetadata(h *handle) (swiftMetadata, error) {
	if h.rec.Owner == "" {
		return swiftMetadata{}, nil
	}
	owner, err := h.store.owner(h.ctx, h.bucket)
	if err != nil {
		return swiftMetadata{}, err
	}
	return h.store.readMetadata(h.ctx, h.dir, owner)
}

// containerModified returns the time of the last PUT or POST, to the second.
func containerModified(h *handle, meta swiftMetadata) time.Time {
	return time.Unix(max(h.rec.Created.Unix(), meta.Modified), 0).UTC()
}

// containerSettings are what a PUT or POST changes.
type containerSettings struct {
	metadata    metadataChanges
	read, write *containerACL
}

func (s *swiftRequest) containerSettings() (c containerSettings, err error) {
	c.metadata = s.metadataChanges("Container")
	if c.read, err = s.requestedACL("Read"); err == nil {
		c.write, err = s.requestedACL("Write")
	}
	return c, cmp.Or(err, checkMetadataSize(c.metadata))
}

func (c containerSettings) hasACL() bool { return c.read != nil || c.write != nil }

// apply needs the permission to tag the bucket for metadata. Only the owner may change a TempURL
// key, because its holder acts as the owner.
func (c containerSettings) apply(h *handle) error {
	denied := h.mayBucket("s3:PutBucketTagging", ownerOnly)
	if denied != nil && len(c.metadata) > 0 {
		return denied
	}
	for name := range c.metadata {
		if isTempURLKey(name) && !h.isOwner() {
			return failWith("AccessDenied", "Only the container's owner may change its TempURL keys.")
		}
	}
	if c.hasACL() {
		if err := h.setContainerACLs(c.read, c.write); err != nil || denied != nil {
			return err
		}
	} else if denied != nil {
		return mayListAll(h)
	}
	owner, err := h.store.owner(h.ctx, h.bucket)
	if err == nil {
		err = h.store.changeMetadata(h.ctx, h.dir, owner, c.metadata)
	}
	if len(c.metadata) == 0 && hasCode(err, "InsufficientCapacity", "QuotaExceeded") {
		return nil // only the time would have changed
	}
	return err
}

func (s *swiftRequest) postContainer() error {
	h, err := s.container(s.at(s.path), false)
	if err != nil {
		return err
	}
	settings, err := s.containerSettings()
	if err == nil {
		err = settings.apply(h)
	}
	if err != nil {
		return err
	}
	return s.done(http.StatusNoContent)
}

func (s *swiftRequest) putContainer() error {
	settings, err := s.containerSettings()
	if err != nil {
		return err
	}
	status := http.StatusAccepted
	h, err := s.container(s.at(s.path), false)
	if hasCode(err, "NoSuchBucket") {
		if !swift.ValidContainerName(s.path.Container) {
			return failWith("InvalidBucketName", "A container name has up to 255 letters, digits, dots, hyphens and underscores, and starts with a letter or digit.")
		}
		if err = s.createBucket(s.path.Container, bucketRecord{Grants: privateACL(s.user.ID)}); err == nil {
			status = http.StatusCreated
		} else if !errors.Is(err, objstore.Exist) {
			return err
		}
		h, err = s.container(s.at(s.path), false)
	}
	if err != nil {
		return err
	}
	if !h.isOwner() && s.isOwn(s.account) {
		if h.namedOnly = true; hasCode(mayListAll(h), "AccessDenied") {
			return fail("BucketAlreadyExists")
		}
	}
	if status == http.StatusAccepted || len(settings.metadata) > 0 || settings.hasACL() {
		if err := settings.apply(h); err != nil {
			return err
		}
	}
	return s.done(status)
}
