package client_test

import (
	"context"
	"testing"
	"testing/synctest"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/quota"
)

// Usage fails under a lease, which the client would later take for expired.
func (w *watched) Usage(ctx context.Context, _ uint32, accounts []objstore.VolumeID) ([]quota.Usage, error) {
	if _, leased := objstore.LeaseOf(ctx); leased {
		return nil, objstore.Invalid
	}
	return make([]quota.Usage, len(accounts)), nil
}

// Quotas reports a full account together with an outage.
func (w *watched) Quotas(context.Context, uint32, objstore.Ino) (quota.Status, error) {
	one := quota.Amount{Bytes: 1}
	return quota.Status{Account: quota.Usage{Used: one, Limit: one}}, objstore.Unavailable
}

func TestQuotaRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, replicated(3, 2))
		c.m.Format = objstore.PolicyFormat
		cl, _ := c.watching(client.Options{})
		var accounts []objstore.VolumeID
		for vol := range objstore.VolumeID(2000) {
			accounts = append(accounts, vol+1)
		}
		if all, err := cl.Usage(t.Context(), accounts); err != nil || len(all) != len(accounts) {
			t.Errorf("usage of %d accounts, want %d: %v", len(all), len(accounts), err)
		}
		if s := cl.Quotas(t.Context(), objstore.VolumeRoot(1)); s != (quota.Status{}) {
			t.Errorf("quotas during an outage: %+v", s)
		}
	})
}
