package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/monitoring/top"
	"pillarbox/objstore/fault"
)

const topRows = 10

type topPage struct {
	frame
	Order  top.Order
	Report *top.Report
	Err    error
}

// AccountURL returns the address of an account's page, or "" if it has none.
func (*topPage) AccountURL(a top.Account) string {
	if name := strings.TrimPrefix(a.ExactPath(), "/"); name != "" {
		return accountName(name).URL()
	}
	return ""
}

func (s *server) top(w http.ResponseWriter, r *http.Request, c desk.Caller) {
	q := top.Query{Order: cmp.Or(top.Order(r.FormValue("sort")), top.ByOps), Rows: topRows}
	if err := q.Check(); err != nil {
		s.refuse(w, c, fault.Usage.Errorf("%w", err))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	report, err := s.store.top.Read(ctx, q)
	s.render(w, http.StatusOK, "top", &topPage{s.frameOf(c, s.poller.current(time.Now()), "Top"), q.Order, report, err})
}
