package stack

import (
	"context"
	"errors"

	"pillarbox/cachefs"
	"pillarbox/objstore/client"
)

// State lets another process continue a Stack. It crosses releases as JSON.
type State struct {
	Files   *cachefs.State `json:"files"`
	Session *Session       `json:"session,omitempty"` // nil for a single-node store
}

// Session is a session with a cluster. The signature proves ownership of the ID.
type Session struct {
	ID        uint64        `json:"id"`
	Signature []byte        `json:"signature"`
	Client    *client.State `json:"client"`
}

// Commit makes every buffered write and acknowledged change durable. The Stack remains usable.
func (s *Stack) Commit(ctx context.Context) error {
	if err := s.FS.Commit(ctx); err != nil {
		return err
	}
	return s.Client.Commit()
}

// Suspend closes a Stack that has been idle since Commit, and leaves its open files, leases
// and locks to Options.Resume. The process must exit afterwards.
func (s *Stack) Suspend() (state *State, err error) {
	state = &State{Files: s.FS.Suspend()}
	if c := s.cluster; c != nil {
		state.Session = &Session{ID: c.session, Signature: c.signature}
		state.Session.Client, err = s.Client.Suspend()
		err = errors.Join(err, c.Close())
	} else {
		err = s.Client.Close()
	}
	s.FS.Describe(state.Files)
	if s.Cache != nil {
		err = errors.Join(err, s.Cache.Close())
	}
	return state, err
}
