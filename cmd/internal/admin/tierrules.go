package admin

import (
	"context"
	"slices"
	"time"

	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// TierRule moves mail to a pool by age.
type TierRule struct {
	RulePlace
	Pool     string `json:"pool,omitempty"`
	External bool   `json:"external,omitempty"`
	Seconds  int64  `json:"age_seconds"` // 0: tiering is off

	// Default means that no rule applies. Unlike a rule that is off, that allows spreading.
	Default bool `json:"default,omitempty"`

	SmallOnly bool `json:"small_only,omitempty"` // only bodies that are stored with the metadata move

	// Unshipped means that the moved mail may leave the off-site copy of log shipping.
	Unshipped bool `json:"unshipped,omitempty"`
}

// TierRules returns the rule that applies at the selected path, and then the rules below it.
func (s *Store) TierRules(ctx context.Context) ([]TierRule, error) {
	at, err := s.place()
	if err != nil {
		return nil, err
	}
	return s.tierRulesAt(ctx, at)
}

func (s *Store) tierRulesAt(ctx context.Context, at place) ([]TierRule, error) {
	t, err := askProcess(ctx, s, adminapi.TierRules, adminapi.TierSettingsOf)
	if err != nil {
		return nil, err
	}
	var rules []TierRule
	for _, r := range append([]objstore.TierRule{t.Rules.Nearest(at.dirs...)}, t.Rules...) {
		pool := t.Pools[r.Pool]
		rules = append(rules, TierRule{
			RulePlace: RulePlace{Dir: r.Dir, Path: r.Path}, Pool: pool.Name, External: pool.External, Seconds: r.Seconds, SmallOnly: r.SmallOnly,
			Unshipped: t.Shipped && !r.Off() && !pool.External, Default: !slices.Contains(t.Rules, r),
		})
	}
	return applicable(ctx, at, rules, func(r *TierRule) *RulePlace { return &r.RulePlace })
}

// SetTier sets the tier rule of the selected path. An age of 0 turns tiering off.
func (s *Store) SetTier(ctx context.Context, pool string, age time.Duration, opt RuleOptions) error {
	at, err := s.place()
	if err != nil {
		return err
	}
	settings, err := askProcess(ctx, s, adminapi.TrashRules, adminapi.TrashSettingsOf)
	if err != nil {
		return err
	}
	if err := at.checkRuleTarget(settings.Layout()); err != nil {
		return err
	}
	rule := monapi.TierRule{Dir: at.dirs[0], Path: at.inStore(), Seconds: int64(age / time.Second)}
	if age > 0 {
		rule.Pool = pool
		if err := s.checkMayUsePool(ctx, at, pool); err != nil {
			return err
		}
	}
	if age > 0 && !opt.Confirmed {
		if err := s.checkShipped(ctx, pool); err != nil {
			return err
		}
	}
	if err := s.prepareRule(ctx, at, settings.Layout()); err != nil {
		return err
	}
	_, err = monapi.TierSet.Call(ctx, s.Command, rule)
	return err
}

// checkShipped fails if mail that moves to the pool may leave the off-site copy of log shipping.
func (s *Store) checkShipped(ctx context.Context, pool string) error {
	t, err := askProcess(ctx, s, adminapi.TierRules, adminapi.TierSettingsOf)
	for _, p := range t.Pools {
		if p.Name == pool && t.Shipped && !p.External {
			return fault.Usage.Errorf("mail that has moved to pool %q can be restored only if log shipping runs with --ship-bodies on; check that and add --yes, or name an external pool", pool)
		}
	}
	return err
}

// RemoveTier removes the tier rule of the selected path, or else that of a removed
// directory with this path.
func (s *Store) RemoveTier(ctx context.Context) error {
	at, err := s.place()
	if err != nil {
		return err
	}
	rules, err := s.tierRulesAt(ctx, at)
	if i := slices.IndexFunc(rules, func(r TierRule) bool { return r.Path == at.path }); i >= 0 {
		_, err = monapi.TierUnset.Call(ctx, s.Command, monapi.RuleDir{Dir: rules[i].Dir, Path: at.inStore()})
	}
	return err
}

// TierRulesAgainst returns the rules that move large bodies of the selected directory out of a pool.
func (s *Store) TierRulesAgainst(ctx context.Context, pool string) ([]TierRule, error) {
	t, err := askProcess(ctx, s, adminapi.TierRules, adminapi.TierSettingsOf)
	if err != nil || len(t.Rules) == 0 {
		return nil, err
	}
	at, err := s.poolPlace(ctx)
	if err != nil {
		return nil, err
	}
	rules, err := s.tierRulesAt(ctx, at)
	return slices.DeleteFunc(rules, func(r TierRule) bool { return r.Seconds == 0 || r.SmallOnly || r.Removed || r.Pool == pool }), err
}
