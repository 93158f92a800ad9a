package outside

import (
	"net/http"
	"strings"
	"sync"
)

// charges are the requests and the payload bytes that a provider has served.
type charges struct{ writes, reads, lists, deletes, up, down int64 }

// bill counts them separately for backups, large bodies and the shipped log.
type bill struct {
	mu                  sync.Mutex
	backup, bodies, log charges
}

// take returns the counts and resets them.
func (b *bill) take() (backup, bodies, log charges) {
	b.mu.Lock()
	defer b.mu.Unlock()
	backup, bodies, log = b.backup, b.bodies, b.log
	b.backup, b.bodies, b.log = charges{}, charges{}, charges{}
	return backup, bodies, log
}

// countBackup and countPool are each a provider.Quirk.
func (b *bill) countBackup(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(b.count(&b.backup, w, r), r)
}

func (b *bill) countPool(w http.ResponseWriter, r *http.Request, next http.Handler) {
	c := &b.bodies
	if strings.Contains(r.URL.Path, "/meta/") {
		c = &b.log
	}
	next.ServeHTTP(b.count(c, w, r), r)
}

func (b *bill) count(c *charges, w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case isRemoval(r):
		c.deletes++
	case r.URL.Query().Has("list-type") || r.URL.Query().Has("versions"):
		c.lists++
	case r.Method == http.MethodPut:
		c.writes++
	default:
		c.reads++
	}
	c.up += r.ContentLength
	return billedResponse{w, b, c}
}

type billedResponse struct {
	http.ResponseWriter
	bill    *bill
	charges *charges
}

func (w billedResponse) Write(p []byte) (int, error) {
	w.bill.mu.Lock()
	w.charges.down += int64(len(p))
	w.bill.mu.Unlock()
	return w.ResponseWriter.Write(p)
}
