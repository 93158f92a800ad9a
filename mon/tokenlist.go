package mon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/moncmd"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// tokenIDLength is how many digits of its hash identify a token. They do not reveal it.
const tokenIDLength = 12

// TokenInfo describes an unused token.
type TokenInfo struct {
	ID      string    `json:"id"`
	Role    pki.Role  `json:"role"`
	Name    string    `json:"name,omitempty"`
	Expires time.Time `json:"expires"`
}

func (m *Monitor) cmdTokenList(ctx context.Context, _ moncmd.None) ([]TokenInfo, error) {
	records, err := readRecords[token](ctx, m, prefixToken, clientv3.WithRange(endOfTokens))
	list, now := []TokenInfo{}, m.now()
	for _, r := range records {
		if t := r.value; now.Before(t.Expires) {
			list = append(list, TokenInfo{r.key[len(prefixToken):][:tokenIDLength], t.Role, t.Name, t.Expires.Truncate(time.Second)})
		}
	}
	slices.SortStableFunc(list, func(a, b TokenInfo) int { return a.Expires.Compare(b.Expires) })
	return list, err
}

// CheckTokenID fails unless id has the form of a token's ID. The error omits id, which may be a token.
func CheckTokenID(id string) error {
	if len(id) != tokenIDLength || strings.Trim(id, "0123456789abcdef") != "" {
		return fmt.Errorf("a token ID has %d hexadecimal digits; see 'pillarbox token ls': %w", tokenIDLength, objstore.Invalid)
	}
	return nil
}

func (m *Monitor) cmdTokenRemove(ctx context.Context, req moncmd.ID) (moncmd.None, error) {
	if err := CheckTokenID(req.ID); err != nil {
		return moncmd.None{}, err
	}
	res, err := m.client.Delete(ctx, prefixToken+req.ID, clientv3.WithPrefix())
	switch {
	case err != nil:
		err = fmt.Errorf("remove token %s: %w", req.ID, m.cause(err))
	case res.Deleted == 0:
		err = fmt.Errorf("token %s is unknown, used or expired; 'pillarbox audit ls' shows who has joined: %w", req.ID, objstore.NotFound)
	}
	return moncmd.None{}, err
}
