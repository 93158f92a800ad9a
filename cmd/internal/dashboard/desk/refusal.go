package desk

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/job"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Classify returns the HTTP status of an error, and its code in the API.
func Classify(err error) (status int, code string) {
	isAny := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	if _, is := errors.AsType[account.Doubts](err); is {
		return http.StatusConflict, "needs_confirmation"
	}
	if _, is := errors.AsType[*http.MaxBytesError](err); is {
		return http.StatusRequestEntityTooLarge, "too_large"
	}
	switch {
	case isAny(access.ErrBadToken):
		return http.StatusUnauthorized, "unauthorized"
	case isAny(access.ErrForbidden):
		return http.StatusForbidden, "forbidden"
	case isAny(access.ErrTooOften, job.ErrTooMany):
		return http.StatusTooManyRequests, "too_many_requests"
	case isAny(objstore.Unavailable, fault.NotRunning, fault.MountInUse, context.DeadlineExceeded, context.Canceled):
		return http.StatusServiceUnavailable, "unavailable"
	case isAny(fault.Usage, objstore.Invalid):
		return http.StatusBadRequest, "invalid"
	case isAny(objstore.NotFound):
		return http.StatusNotFound, "not_found"
	case isAny(job.ErrBusy, objstore.Exist, objstore.NotPermitted, objstore.NoSpace, ErrQuotaChanged):
		return http.StatusConflict, "conflict"
	}
	return http.StatusInternalServerError, "failed"
}
