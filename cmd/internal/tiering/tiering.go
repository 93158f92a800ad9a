// Package tiering reads and changes a store's tier rules by paths on a mount. The rules
// sit on the same directories as trash rules, so package trash resolves the paths.
package tiering

import (
	"context"
	"slices"
	"strconv"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/trash"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/objstore"
)

// Rule is a tier rule with its directory's current path on the mount.
type Rule struct {
	Dir      objstore.Ino `json:"dir"`
	Path     string       `json:"path"`
	Pool     string       `json:"pool,omitempty"`
	External bool         `json:"external,omitempty"`
	Seconds  int64        `json:"age_seconds"`       // 0: tiering is off
	Removed  bool         `json:"removed,omitempty"` // the directory is gone

	// Unshipped means that the moved mail may leave the off-site copy of log shipping.
	Unshipped bool `json:"unshipped,omitempty"`
}

// Applicable returns the rule that applies at the mount's path, and then the rules below it.
func Applicable(ctx context.Context, m *trash.Mount, at trash.Settings) (list []Rule, err error) {
	s, err := adminapi.TierRules.Call(ctx, m.Target, adminapi.None{})
	if err != nil {
		return nil, err
	}
	nearest := s.Rules.Nearest(at.Dirs()...)
	for i, r := range append([]objstore.TierRule{nearest}, s.Rules...) {
		rule := Rule{Dir: r.Dir, Pool: s.Pools[r.Pool].Name, External: s.Pools[r.Pool].External, Seconds: r.Seconds}
		rule.Unshipped = s.Shipped && !r.Off() && !rule.External
		if rule.Path, rule.Removed, err = m.Locate(ctx, r.Dir, r.Path); err != nil {
			return nil, err
		}
		if i == 0 || r.Dir != nearest.Dir && mountpoint.Within(rule.Path, m.Path) {
			list = append(list, rule)
		}
	}
	return list, nil
}

// Unshipped reports whether mail that moves to the pool may leave the off-site copy of log shipping.
func Unshipped(ctx context.Context, m *trash.Mount, pool string) (bool, error) {
	s, err := adminapi.TierRules.Call(ctx, m.Target, adminapi.None{})
	for _, p := range s.Pools {
		if p.Name == pool {
			return s.Shipped && !p.External, nil
		}
	}
	return false, err
}

// Set returns the monitor command that sets the path's rule. An age of 0 turns tiering off.
func Set(at trash.Settings, pool string, age time.Duration) ([]string, error) {
	dir, path, err := at.RuleTarget()
	words := []string{"tier", "set", strconv.FormatUint(uint64(dir), 10), path, strconv.FormatInt(int64(age/time.Second), 10)}
	if age > 0 {
		words = append(words, pool)
	}
	return words, err
}

// Unset returns the monitor command that removes the path's rule, or else that of a removed
// directory with this path. It returns nil if there is no such rule.
func Unset(m *trash.Mount, applicable []Rule) []string {
	i := slices.IndexFunc(applicable, func(r Rule) bool { return r.Path == m.Path })
	if i < 0 {
		return nil
	}
	return []string{"tier", "unset", strconv.FormatUint(uint64(applicable[i].Dir), 10)}
}
