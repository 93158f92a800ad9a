package stack

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

const (
	// firstKeysTime is how long Encrypt gives keys. The background does the rest.
	firstKeysTime = 10 * time.Second

	// keyReportTime is how long a client may take to tell the monitors of its keys.
	keyReportTime = 2 * time.Second
)

// errUnreadyHosts means that encryption would lock a host out of accounts.
var errUnreadyHosts = errors.New("not every host could serve encrypted accounts")

// Encrypt turns encryption on for the store, and gives keys to the existing accounts. While another
// host lacks the key, it leaves that to StartKeyChecks, and health names the host.
func (s *Stack) Encrypt(ctx context.Context) error {
	wasOn, err := s.Store.Encrypts(ctx, objstore.VolumeRoot(objstore.RootVolume))
	if err != nil {
		return err
	}
	if wasOn {
		s.postponed.Store(false)
		return nil
	}
	if err := s.requireKeyHolders(ctx, nil); errors.Is(err, errUnreadyHosts) {
		if !s.postponed.Swap(true) {
			s.log.Warn("encryption begins once every host has the key", "err", err)
		}
		_, err = s.CheckKeys(ctx)
		return err
	} else if err != nil {
		return err
	}
	if err := s.Store.Encrypt(ctx); err != nil {
		return err
	}
	s.postponed.Store(false)
	ctx, cancel := context.WithTimeout(ctx, firstKeysTime)
	defer cancel()
	if _, err := s.AssignKeys(ctx, objstore.KeyAssignment{}); err != nil {
		s.log.Warn("some existing accounts have no key yet", "err", err)
	}
	return nil
}

// AssignKeys gives a key to each account that an encryption rule covers, and returns what remains.
func (s *Stack) AssignKeys(ctx context.Context, opt objstore.KeyAssignment) (objstore.Plaintext, error) {
	if opt.Check {
		return objstore.Plaintext{}, s.requireKeyHolders(ctx, opt.Skip)
	}
	state, err := s.CheckKeys(ctx)
	if err != nil {
		return objstore.Plaintext{}, err
	}
	if opt.Retry {
		s.encrypter.Retry()
	}
	err = s.encrypter.AssignKeys(ctx, opt.Skip)
	s.encrypter.Wake()
	s.reportKeys(s.withPlaintext(ctx, state))
	return s.encrypter.Counted(), err
}

// StartEncrypting encrypts existing accounts in the background, unless the credentials are
// restricted to a directory. It sends no request for a store without encryption. Call stop
// before Commit, Suspend or Close. It may be started again.
func (s *Stack) StartEncrypting(ctx context.Context) (stop func()) {
	if !s.Store.HasKeys() || s.restricted() {
		return func() {}
	}
	return s.encrypter.Start(ctx, func() bool {
		state, _ := s.keys.Last()
		return state.Active != ""
	})
}

func (s *Stack) restricted() bool { return s.cluster != nil && s.cluster.Member.Restricted() }

// requireKeyHolders fails if a new encryption rule would lock a host out of new accounts. It changes nothing in the store.
func (s *Stack) requireKeyHolders(ctx context.Context, skip []string) error {
	if !s.Store.HasKeys() {
		return fmt.Errorf("this mount has no key file (--key-file): %w", objstore.NoKey)
	}
	state, err := s.CheckKeys(ctx)
	if err != nil {
		return err
	}
	return s.awaitHosts(ctx, func(all []monapi.ClientInfo) []string { return monapi.LackingKey(all, state.Next(), skip) })
}

// prepareConversion fails if a key for an existing account would lock a running program out of it.
// Otherwise it makes the programs of earlier releases refuse the store.
func (s *Stack) prepareConversion(ctx context.Context, master string, skip []string) error {
	err := s.awaitHosts(ctx, func(all []monapi.ClientInfo) []string { return monapi.UnreadyForEncryption(all, master, skip) })
	if err != nil {
		return err
	}
	return monapi.AllowConversion.Send(ctx, s.monitors, monapi.None{})
}

// awaitHosts fails with errUnreadyHosts unless unready soon describes none of a cluster's key holders.
func (s *Stack) awaitHosts(ctx context.Context, unready func([]monapi.ClientInfo) []string) error {
	if s.cluster == nil {
		return nil
	}
	for end := time.Now().Add(keyReportTime); ; {
		clients, err := monapi.KeyHolders.Call(ctx, s.monitors, monapi.None{})
		if err != nil {
			return fmt.Errorf("list the keys of the mail hosts: %w", err)
		}
		lines := unready(clients)
		if len(lines) == 0 {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%w: %s; correct that, or use 'pillarbox key encrypt --skip-client NAME'", errUnreadyHosts, strings.Join(lines, "; "))
		}
		if err := wait.Sleep(ctx, keyReportTime/4); err != nil {
			return err
		}
	}
}
