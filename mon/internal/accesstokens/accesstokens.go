// Package accesstokens stores the named tokens of the dashboard and its API, in one record.
package accesstokens

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

const (
	key = db.PrefixRecord + "access-tokens"

	// maxRecord keeps the record within the limit of a request. It is enough for about 2,500 tokens with one domain each.
	maxRecord = 512 << 10
)

// Service executes the commands that begin with "access".
type Service struct {
	DB  db.Store
	Now func() time.Time
}

func checkFormat(all monapi.AccessTokens) error {
	if all.Format > monapi.AccessFormat {
		return objstore.Unsupported.Errorf("the access tokens have format %d, and this release reads up to %d; upgrade Pillarbox", all.Format, monapi.AccessFormat)
	}
	return nil
}

// List returns all tokens, also the expired ones.
func (s Service) List(ctx context.Context, _ monapi.None) (monapi.AccessTokens, error) {
	all, err := db.ReadRecord[monapi.AccessTokens](ctx, s.DB, key)
	if all == nil {
		return monapi.AccessTokens{}, err
	}
	if err := checkFormat(*all); err != nil {
		return monapi.AccessTokens{}, err
	}
	return *all, nil
}

// Find returns the token with a hash, or nil.
func (s Service) Find(ctx context.Context, hash monapi.ID) (*monapi.AccessToken, error) {
	all, err := s.List(ctx, monapi.None{})
	if i := slices.IndexFunc(all.Tokens, func(t monapi.AccessToken) bool { return t.Hash == hash.ID }); i >= 0 {
		return &all.Tokens[i], nil
	}
	return nil, err
}

// Create adds a token. It accepts a repetition of the same request.
func (s Service) Create(ctx context.Context, t monapi.AccessToken) (none monapi.None, _ error) {
	if err := t.Check(); err != nil {
		return none, err
	}
	t.Created = s.Now().UTC().Truncate(time.Second)
	return none, s.edit(ctx, func(tokens []monapi.AccessToken) ([]monapi.AccessToken, error) {
		switch i, found := search(tokens, t.Name); {
		case !found:
			return slices.Insert(tokens, i, t), nil
		case tokens[i].Hash == t.Hash:
			return tokens, nil
		}
		return nil, objstore.Exist.Errorf("a token named %q exists; revoke it first, or choose another name", t.Name)
	})
}

// Revoke removes a token. It fails for an unknown name, because a mistyped one would leave the token valid.
func (s Service) Revoke(ctx context.Context, name monapi.ID) (none monapi.None, _ error) {
	return none, s.edit(ctx, func(tokens []monapi.AccessToken) ([]monapi.AccessToken, error) {
		i, found := search(tokens, name.ID)
		if !found {
			return nil, objstore.NotFound.Errorf("no token is named %q; see 'pillarbox access ls'", name.ID)
		}
		return slices.Delete(tokens, i, i+1), nil
	})
}

// Restore replaces all tokens.
func (s Service) Restore(ctx context.Context, all monapi.AccessTokens) (none monapi.None, _ error) {
	if err := checkFormat(all); err != nil {
		return none, err
	}
	return none, s.edit(ctx, func([]monapi.AccessToken) ([]monapi.AccessToken, error) { return all.Tokens, nil })
}

func search(tokens []monapi.AccessToken, name string) (int, bool) {
	return slices.BinarySearchFunc(tokens, name, func(t monapi.AccessToken, name string) int { return strings.Compare(t.Name, name) })
}

func (s Service) edit(ctx context.Context, change func([]monapi.AccessToken) ([]monapi.AccessToken, error)) error {
	return db.EditRecord(ctx, s.DB, key, func(all *monapi.AccessTokens) error {
		if err := checkFormat(*all); err != nil {
			return err
		}
		tokens, err := change(all.Tokens)
		if err != nil {
			return err
		}
		*all = monapi.AccessTokens{Format: monapi.AccessFormat, Tokens: tokens}
		encoded, err := json.Marshal(all)
		if len(encoded) > maxRecord {
			return objstore.Invalid.Errorf("the access tokens would take more than %d KiB; revoke those that are expired or unused", maxRecord>>10)
		}
		return err
	})
}
