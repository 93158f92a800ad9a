package adminapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"pillarbox/mon"
	"pillarbox/objstore"
)

// Audit records a change that the caller has made through the mount.
var Audit = Route[AuditRequest, None]{endpoint{http.MethodPost, "/audit"}, 5 * time.Second}

// AuditRequest describes a change.
type AuditRequest struct {
	Command string
	Result  mon.AuditResult
}

// Change is a route that makes a whole change, which the process adds to the audit log. A
// change that takes several requests, such as a restore from the trash, calls Record instead.
type Change[Req, Res any] struct {
	Route[Req, Result[Res]]
	Feature objstore.Feature // that the cluster map must allow
	entry   func(Req) string
}

// Serve registers the handler, and passes each outcome to audit.
func (c Change[Req, Res]) Serve(s *Server, audit func(context.Context, AuditRequest), fn func(context.Context, Req) (Res, error)) {
	c.Route.Serve(s, func(ctx context.Context, req Req) (Result[Res], error) {
		res, err := fn(ctx, req)
		audit(ctx, AuditRequest{c.entry(req), mon.AuditResultOf(err)})
		return ResultOf(res, err)
	})
}

// Record adds a change with its error to the audit log. A mount that cannot reach the monitors
// logs the entry instead, and one from an older release has no audit log. Neither fails the change.
func Record(ctx context.Context, t Target, changeErr error, words ...string) {
	_, _ = Audit.Call(context.WithoutCancel(ctx), t, AuditRequest{mon.CommandText(words...), mon.AuditResultOf(changeErr)})
}

// WithActor names the user for whom the requests in ctx are made, for the audit log.
func WithActor(ctx context.Context, user string) context.Context {
	return mon.WithActor(ctx, mon.Actor{User: user})
}

const actorHeader = "Pillarbox-User"

func sendActor(r *http.Request) {
	actor, _ := mon.ActorOf(r.Context())
	r.Header.Set(actorHeader, url.QueryEscape(actor.User))
}

func receiveActor(r *http.Request) *http.Request {
	user, _ := url.QueryUnescape(r.Header.Get(actorHeader)) // older commands send none
	return r.WithContext(WithActor(r.Context(), user))
}
