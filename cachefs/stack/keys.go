package stack

import (
	"context"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	keyFileInterval  = time.Second     // of reading the key file
	keyStoreInterval = time.Minute     // of comparing an unchanged file with the store
	progressInterval = 3 * time.Second // of reporting a changed count of unencrypted accounts
)

// CheckKeys compares the key file with the store, and passes the result to a cluster's monitors.
func (s *Stack) CheckKeys(ctx context.Context) (objstore.KeyState, error) {
	state, err := s.keys.Check(ctx)
	if err == nil {
		state = s.withPlaintext(ctx, state)
		s.reportKeys(state)
	}
	return state, err
}

func (s *Stack) withPlaintext(ctx context.Context, state objstore.KeyState) objstore.KeyState {
	state.Postponed = s.postponed.Load()
	if state.Active != "" {
		state.Plaintext = s.encrypter.Remaining(ctx)
	}
	return state
}

func (s *Stack) reportKeys(state objstore.KeyState) {
	if s.cluster != nil {
		s.cluster.Member.Mons.ReportKeys(state)
	}
}

// KeyState is CheckKeys, but usually sends no request for a process with a key file.
func (s *Stack) KeyState(ctx context.Context) (objstore.KeyState, error) {
	if state, current := s.keys.Last(); current && s.Store.HasKeys() {
		return s.withPlaintext(ctx, state), nil
	}
	return s.CheckKeys(ctx)
}

// StartKeyChecks repeats CheckKeys in the background, so that health and 'key rewrap' know
// the keys of this process. It also repeats a postponed Encrypt. Call stop before Commit, Suspend or Close. It may be started again.
func (s *Stack) StartKeyChecks(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		var checked time.Time
		var counted objstore.Plaintext
		for again := true; again; again = wait.Sleep(ctx, keyFileInterval) == nil {
			interval, now := keyStoreInterval, s.encrypter.Counted()
			postponed := s.postponed.Load()
			if now != counted || postponed {
				interval = progressInterval
			}
			if _, current := s.keys.Last(); current && (!s.Store.HasKeys() || time.Since(checked) < interval) {
				continue
			}
			if postponed {
				_ = s.Encrypt(ctx) // health shows it until it succeeds
			}
			if _, err := s.CheckKeys(ctx); err == nil { // health reports an outage
				checked, counted = time.Now(), now
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
