package mon

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pillarbox/objstore"
)

// cmdTierSet is "tier set INODE PATH SECONDS [POOL]". The caller has looked up the path.
// Zero seconds turn tiering off, and need no pool.
func (m *Monitor) cmdTierSet(ctx context.Context, args []string, options map[string]string) (any, error) {
	ino, inoErr := strconv.ParseUint(args[0], 10, 64)
	seconds, secondsErr := strconv.ParseInt(args[2], 10, 64)
	if inoErr != nil || secondsErr != nil || ino == 0 || !strings.HasPrefix(args[1], "/") || (seconds != 0) != (len(args) == 4) {
		return nil, fmt.Errorf("tier rule %q: %w", args, objstore.Invalid)
	}
	return m.change(ctx, options, func(cm *objstore.Map) error {
		rule := objstore.TierRule{Dir: objstore.Ino(ino), Path: args[1], Seconds: seconds}
		if !rule.Off() {
			p, err := findPool(cm, args[3])
			if err != nil {
				return err
			}
			if p.Kind != objstore.DataPool {
				return fmt.Errorf("pool %q is the metadata pool; name a data pool: %w", p.Name, objstore.Invalid)
			}
			rule.Pool = p.ID
		}
		// Turning off tiering that was never on must not raise the format.
		if !rule.Off() || len(cm.Tier) > 0 || rule.Path != "/" {
			cm.Tier.Set(rule)
		}
		return nil
	})
}

// cmdTierUnset is "tier unset INODE".
func (m *Monitor) cmdTierUnset(ctx context.Context, args []string, options map[string]string) (any, error) {
	ino, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return nil, fmt.Errorf("inode %q: %w", args[0], objstore.Invalid)
	}
	return m.change(ctx, options, func(cm *objstore.Map) error {
		cm.Tier = slices.DeleteFunc(cm.Tier, func(r objstore.TierRule) bool { return r.Dir == objstore.Ino(ino) })
		return nil
	})
}

// checkNoTierRule refuses the removal of a pool that a tier rule names.
func checkNoTierRule(cm *objstore.Map, p *objstore.Pool) error {
	for _, r := range cm.Tier {
		if !r.Off() && r.Pool == p.ID {
			return fmt.Errorf("cannot remove pool %q: the tier rule for %q names it; remove the rule with 'pillarbox tier unset PATH', where PATH is on a mount: %w", p.Name, r.Path, objstore.NotPermitted)
		}
	}
	return nil
}
