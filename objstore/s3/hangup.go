package s3

import (
	"context"
	"errors"

	"pillarbox/objstore"
)

// hungUp reports whether a request failed only because its client went away. The store
// reports a cancelled call as unavailable. Any other error, such as damage, remains one.
func (q *request) hungUp(err error) bool {
	cancelled := errors.Is(err, context.Canceled) || errors.Is(err, objstore.Unavailable)
	return q.w.Broken || cancelled && errors.Is(q.ctx.Err(), context.Canceled)
}
