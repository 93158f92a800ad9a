package s3

import (
	"context"
	"errors"
	"net/http"

	"pillarbox/objstore"
)

// isConnectionError reports whether a failed write of a response is the client's doing.
func isConnectionError(err error) bool {
	return err != nil && !errors.Is(err, http.ErrContentLength) && !errors.Is(err, http.ErrBodyNotAllowed)
}

// hungUp reports whether a request failed only because its client went away. The store
// reports a cancelled call as unavailable. Any other error, such as damage, remains one.
func (q *request) hungUp(err error) bool {
	cancelled := errors.Is(err, context.Canceled) || errors.Is(err, objstore.Unavailable)
	return q.w.broken || cancelled && errors.Is(q.ctx.Err(), context.Canceled)
}
