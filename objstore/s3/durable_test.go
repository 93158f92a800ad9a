package s3

import (
	"net/http"
	"testing"

	"pillarbox/objstore"
)

func TestSettingsAreCommittedBeforeTheResponse(t *testing.T) {
	o := newOpenBucket(t)
	if w := o.do("PUT", "/b/k", "body"); w.Code != http.StatusOK {
		t.Fatalf("put: %s", w.Body)
	}
	const tags = `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`
	for target, body := range map[string]string{
		"/b?cors":      `<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>`,
		"/b?tagging":   tags,
		"/b/k?tagging": tags,
	} {
		o.store.FailWith(nil)
		if w := o.do("PUT", target, body); w.Code >= 300 {
			t.Errorf("PUT %s: %s", target, w.Body)
		}
		o.store.FailWith(func(op string, _ any) error {
			if op == "Sync" {
				return objstore.Unavailable
			}
			return nil
		})
		if w := o.do("PUT", target, body); w.Code < 500 {
			t.Errorf("PUT %s was acknowledged with %d although the commit failed", target, w.Code)
		}
	}
	o.store.FailWith(nil)
}
