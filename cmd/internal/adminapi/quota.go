package adminapi

import (
	"net/http"

	"pillarbox/objstore/quota"
)

// The routes of quotas and usage.
var (
	GetQuota   = Route[quota.Dir, Result[quota.Entry]]{endpoint{http.MethodPost, "/quota/get"}, 0}
	SetQuota   = Route[QuotaChange, Result[quota.Entry]]{endpoint{http.MethodPost, "/quota/set"}, 0}
	ListQuotas = Route[quota.Dir, Result[[]quota.Entry]]{endpoint{http.MethodPost, "/quota/list"}, 0}
	Usage      = Route[UsageRequest, Result[quota.Report]]{endpoint{http.MethodPost, "/usage"}, 0}
)

// Result is a response or the error that replaces it.
type Result[T any] struct {
	Value T
	Failure
}

// ResultOf encodes what a function returned.
func ResultOf[T any](value T, err error) (Result[T], error) {
	return Result[T]{value, FailureOf(err)}, nil
}

// Unpack decodes what a call returned.
func Unpack[T any](r Result[T], err error) (T, error) {
	if err == nil {
		err = r.Err()
	}
	return r.Value, err
}

// QuotaChange sets the limits that are not nil.
type QuotaChange struct {
	Dir          quota.Dir
	Bytes, Files *uint64
}

// UsageRequest selects the Top largest accounts at or below Dir, or all if Top is 0.
type UsageRequest struct {
	Dir quota.Dir
	Top int
}
