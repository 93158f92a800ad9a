package s3

import (
	"net/http"
	"testing"
)

// An empty upload to "d/" must replace the file that holds this key.
func TestDirectoryKeyReplacesFile(t *testing.T) {
	o := newOpenBucket(t)
	o.setVersioning("")
	o.do("PUT", "/b/d/", "old")
	o.do("PUT", "/b/d/", "")
	if w := o.do("GET", "/b/d/", ""); w.Code != http.StatusOK || w.Body.Len() != 0 {
		t.Errorf("after the second upload: %d %q", w.Code, w.Body)
	}
	o.do("DELETE", "/b/d/", "")
	if w := o.do("GET", "/b/d/", ""); w.Code != http.StatusNotFound {
		t.Errorf("after the delete: %d %q", w.Code, w.Body)
	}
}
