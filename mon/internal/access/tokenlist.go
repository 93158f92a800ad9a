package access

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// TokenIDLength is how many digits of its hash identify a token. They do not reveal it.
const TokenIDLength = 12

// TokenInfo describes an unused token.
type TokenInfo struct {
	ID      string    `json:"id"`
	Role    pki.Role  `json:"role"`
	Name    string    `json:"name,omitempty"`
	Expires time.Time `json:"expires"`
}

// TokenList executes the command of that name.
func (m *Service) TokenList(ctx context.Context, _ moncmd.None) ([]TokenInfo, error) {
	records, err := db.ReadRecords[Token](ctx, m.DB, db.PrefixToken, clientv3.WithRange(db.EndOfTokens))
	list, now := []TokenInfo{}, m.Now()
	for _, r := range records {
		if t := r.Value; now.Before(t.Expires) {
			list = append(list, TokenInfo{r.Key[len(db.PrefixToken):][:TokenIDLength], t.Role, t.Name, t.Expires.Truncate(time.Second)})
		}
	}
	slices.SortStableFunc(list, func(a, b TokenInfo) int { return a.Expires.Compare(b.Expires) })
	return list, err
}

// CheckTokenID fails unless id has the form of a token's ID. The error omits id, which may be a token.
func CheckTokenID(id string) error {
	if len(id) != TokenIDLength || strings.Trim(id, "0123456789abcdef") != "" {
		return fmt.Errorf("a token ID has %d hexadecimal digits; see 'pillarbox token ls': %w", TokenIDLength, objstore.Invalid)
	}
	return nil
}

// TokenRemove executes the command of that name.
func (m *Service) TokenRemove(ctx context.Context, req moncmd.ID) (moncmd.None, error) {
	if err := CheckTokenID(req.ID); err != nil {
		return moncmd.None{}, err
	}
	res, err := m.DB.Delete(ctx, db.PrefixToken+req.ID, clientv3.WithPrefix())
	switch {
	case err != nil:
		err = fmt.Errorf("remove token %s: %w", req.ID, err)
	case res.Deleted == 0:
		err = fmt.Errorf("token %s is unknown, used or expired; 'pillarbox audit ls' shows who has joined: %w", req.ID, objstore.NotFound)
	}
	return moncmd.None{}, err
}
