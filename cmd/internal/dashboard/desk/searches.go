package desk

import (
	"slices"
	"sync"
	"time"

	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore"
)

const (
	searchLifetime = time.Hour
	maxSearches    = 20      // of one token
	maxMessages    = 200_000 // in all searches
)

// Search is a search with its messages.
type Search struct {
	ID      string // of its job
	Account account.Name
	Query   lostmail.Query
	lostmail.Found

	owner  string
	origin Origin
	ended  time.Time
}

// searches keeps the subjects in memory only, so that none outlive an erasure on this host's disk.
type searches struct {
	mu   sync.Mutex
	list []*Search // oldest first
}

func (s *searches) add(found *Search) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found.ended = time.Now()
	own, messages := 0, 0
	var kept []*Search
	for _, other := range slices.Backward(append(s.list, found)) {
		if other.owner == found.owner {
			own++
		}
		ownerHasTooMany := other.owner == found.owner && own > maxSearches
		isSurplus := ownerHasTooMany || messages+len(other.Messages) > maxMessages
		if !isSurplus && time.Since(other.ended) < searchLifetime {
			kept, messages = append(kept, other), messages+len(other.Messages)
		}
	}
	slices.Reverse(kept)
	s.list = kept
}

func (s *searches) get(owner, id string) (*Search, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, found := range s.list {
		if found.ID == id && found.owner == owner && time.Since(found.ended) < searchLifetime {
			return found, nil
		}
	}
	return nil, objstore.NotFound.Errorf("this token has no finished search with that ID; results are kept for an hour, and not across a restart, so search again")
}

func (s *searches) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(found *Search) bool { return found.ID == id })
}
