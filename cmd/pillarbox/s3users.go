package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/s3"
)

const (
	s3UsersStale   = 10 * s3UsersFresh // how long a cached user is served while the monitors are unreachable
	s3UnknownFresh = time.Second / 5   // how long an unknown name is not looked up again
	s3CachedUsers  = 1 << 16           // entries: IDs, access keys and email addresses
	s3CachedMisses = 1 << 10
	s3Lookups      = 8 // concurrent requests to the monitors
	s3LookupTime   = 15 * time.Second
)

// s3Users looks up users at the monitors and caches them.
type s3Users struct {
	mons    mon.S3Client
	flights singleflight.Group
	lookups *semaphore.Weighted

	mu      sync.Mutex
	known   map[s3Name]s3Entry
	unknown map[s3Name]time.Time // separate, so that wrong keys do not evict users
}

type s3Name struct {
	by   mon.S3Index
	name string
}

type s3Entry struct {
	user   *s3.User // nil: there is none
	secret string   // of an access key
	at     time.Time
}

func newS3Users(mons mon.S3Client) *s3Users {
	return &s3Users{mons: mons, lookups: semaphore.NewWeighted(s3Lookups), known: map[s3Name]s3Entry{}, unknown: map[s3Name]time.Time{}}
}

func (u *s3Users) look(ctx context.Context, n s3Name) (s3Entry, error) {
	u.mu.Lock()
	cached, missed := u.known[n], u.unknown[n]
	u.mu.Unlock()
	age := time.Since(cached.at)
	if age < s3UsersFresh || cached.user == nil && time.Since(missed) < s3UnknownFresh {
		return cached, nil
	}
	// The lookup is shared, so it must outlive the request that started it.
	flight := u.flights.DoChan(string(n.by)+"/"+n.name, func() (any, error) { return u.fetch(context.WithoutCancel(ctx), n) })
	var err error
	select {
	case res := <-flight:
		if e, ok := res.Val.(s3Entry); ok && res.Err == nil {
			return e, nil
		}
		err = res.Err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if age < s3UsersStale {
		return cached, nil
	}
	return s3Entry{}, fmt.Errorf("look up an S3 user: %w: %w", objstore.Unavailable, err)
}

// fetch asks the monitors for one name and caches every user in the response.
func (u *s3Users) fetch(ctx context.Context, wanted s3Name) (s3Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, s3LookupTime)
	defer cancel()
	if err := u.lookups.Acquire(ctx, 1); err != nil {
		return s3Entry{}, err
	}
	defer u.lookups.Release(1)
	at := time.Now()
	list, err := u.mons.Find(ctx, wanted.by, wanted.name)
	if err != nil {
		return s3Entry{}, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	var found s3Entry
	for _, m := range list {
		user := gatewayUser(m)
		add := func(n s3Name, secret string) {
			e := s3Entry{user, secret, at}
			if n == wanted {
				found = e
			}
			if !u.known[n].at.After(at) {
				putBounded(u.known, n, e, s3CachedUsers)
			}
		}
		add(s3Name{mon.S3ByID, m.ID}, "")
		if m.Email != "" {
			add(s3Name{mon.S3ByEmail, strings.ToLower(m.Email)}, "")
		}
		for access, secret := range m.Keys {
			add(s3Name{mon.S3ByKey, access}, secret)
		}
	}
	if found.user == nil {
		delete(u.known, wanted)
		putBounded(u.unknown, wanted, at, s3CachedMisses)
	}
	return found, nil
}

// putBounded sets a key, and evicts a random one if the map would exceed limit.
func putBounded[V any](m map[s3Name]V, key s3Name, value V, limit int) {
	if _, ok := m[key]; !ok && len(m) >= limit {
		for victim := range m {
			delete(m, victim)
			break
		}
	}
	m[key] = value
}

func (u *s3Users) ByKey(ctx context.Context, key string) (*s3.User, string, error) {
	e, err := u.look(ctx, s3Name{mon.S3ByKey, key})
	if err == nil && e.user == nil {
		err = s3.ErrNoKey
	}
	return e.user, e.secret, err
}

func (u *s3Users) ByID(ctx context.Context, id string) (*s3.User, error) {
	return u.user(ctx, s3Name{mon.S3ByID, id})
}

func (u *s3Users) ByEmail(ctx context.Context, email string) (*s3.User, error) {
	return u.user(ctx, s3Name{mon.S3ByEmail, strings.ToLower(email)})
}

func (u *s3Users) user(ctx context.Context, n s3Name) (*s3.User, error) {
	e, err := u.look(ctx, n)
	if err == nil && e.user == nil {
		err = s3.ErrNoUser
	}
	return e.user, err
}

// listS3Users returns all users of the store or cluster that the flags name,
// sorted by ID and without their secrets.
func listS3Users(c *cli.Context) ([]mon.S3User, error) {
	return mon.S3Client(func(ctx context.Context, words []string, options map[string]string, answer any) error {
		if data := c.String("data"); data != "" {
			return commandAt(ctx, data, words, options, answer)
		}
		return askMons(c, words, options, answer)
	}).List(c.Context)
}
