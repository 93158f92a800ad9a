package mon

import (
	"fmt"
	"slices"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func setTierRule(cm *objstore.Map, req monapi.TierRule) error {
	rule := objstore.TierRule{Dir: req.Dir, Path: req.Path, Seconds: req.Seconds}
	if !rule.Off() {
		p, err := findPool(cm, req.Pool)
		if err != nil {
			return err
		}
		if p.Kind != objstore.DataPool {
			return fmt.Errorf("pool %q is the metadata pool; name a data pool: %w", p.Name, objstore.Invalid)
		}
		rule.Pool = p.ID
	}
	cm.Tier.Set(rule) // one that is off also turns spreading off
	return nil
}

func unsetTierRule(cm *objstore.Map, req monapi.RuleDir) error {
	cm.Tier = slices.DeleteFunc(cm.Tier, func(r objstore.TierRule) bool { return r.Dir == req.Dir })
	return nil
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
