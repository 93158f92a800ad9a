package merge

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// smallStore has a directory at each path, and 300 of its 1000 bytes are free.
type smallStore struct{ Store }

func (smallStore) Stat(context.Context, string) (*objstore.Attr, error) {
	return &objstore.Attr{Ino: objstore.VolumeRoot(1)}, nil
}

func (smallStore) StatFS(context.Context) (objstore.StatFS, error) {
	return objstore.StatFS{Total: 1000, Avail: 300}, nil
}

func smallMount(s quota.Status) *Mount {
	return &Mount{Store: smallStore{}, Quotas: func(context.Context, objstore.Ino) (Quotas, error) { return Quotas{Status: s}, nil }}
}

func TestPlansShareTheDomainsQuota(t *testing.T) {
	s := smallMount(quota.Status{Domain: quota.Usage{Limit: quota.Amount{Bytes: 1000}, Used: quota.Amount{Bytes: 500}}}).NewSequence(true, "")
	for _, step := range []struct {
		account string
		bytes   uint64
		fits    bool
	}{
		{"/example.org/alice", 300, true}, {"/example.org/bob", 200, false}, {"/example.org/carol", 150, true},
		{"/example.org/dave", 1, false}, {"/example.org/erin", 0, true}, {"/example.com/alice", 450, true},
	} {
		applied := false
		plan := Steps{Need: quota.Amount{Bytes: step.bytes}, Apply: func(context.Context) error { applied = true; return nil }}
		if err := s.Run(t.Context(), step.account, nil, plan); applied != step.fits || IsRefusal(err) == step.fits {
			t.Errorf("%+v: applied %v: %v", step, applied, err)
		}
	}
}

func TestPlanLeavesDiskSpace(t *testing.T) {
	s := smallMount(quota.Status{}).NewSequence(false, "")
	s.NeedsSpace = true
	for bytes, fits := range map[uint64]bool{250: true, 251: false} {
		plan := Steps{Need: quota.Amount{Bytes: bytes}, Apply: func(context.Context) error { return nil }}
		if err := s.Run(t.Context(), "/alice", nil, plan); IsRefusal(err) == fits {
			t.Errorf("%d bytes: %v", bytes, err)
		}
	}
}
