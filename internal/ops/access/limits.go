package access

import (
	"maps"
	"sync"

	"golang.org/x/time/rate"
)

// maxKeys bounds the memory that senders with many addresses can use.
const maxKeys = 10_000

// limits has a token bucket for each key.
type limits struct {
	perSecond rate.Limit
	burst     int

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
}

func newLimits(perSecond rate.Limit, burst int) *limits {
	return &limits{perSecond: perSecond, burst: burst, buckets: map[string]*rate.Limiter{}}
}

func (l *limits) allow(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bucket := l.buckets[key]; bucket != nil {
		return bucket.Allow()
	}
	if len(l.buckets) >= maxKeys {
		maps.DeleteFunc(l.buckets, func(_ string, b *rate.Limiter) bool { return b.Tokens() >= float64(l.burst) })
	}
	if len(l.buckets) >= maxKeys {
		return false
	}
	l.buckets[key] = rate.NewLimiter(l.perSecond, l.burst)
	return l.buckets[key].Allow()
}
