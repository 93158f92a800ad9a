package monapi

import (
	"strconv"
	"strings"

	"pillarbox/objstore"
)

// Commands for pools.
var (
	PoolCreate = declare[NewPool, Changed](Spec{Name: "pool create"})
	PoolRemove = declare[Target, Changed](Spec{Name: "pool rm"})
	PoolSet    = declare[PoolChange, Changed](Spec{Name: "pool set"})
)

// Commands for directory rules. The caller looks up the directory.
var (
	PoolRuleSet    = declare[PoolRule, Changed](Spec{Name: "pool rule set"}).checked(checkPoolRule)
	PoolRuleRemove = declare[PoolRuleDir, Changed](Spec{Name: "pool rule rm"})
	TrashSet       = declare[TrashRule, Changed](Spec{Name: "trash set"}).checked(checkTrashRule)
	TrashUnset     = declare[TrashRuleDir, Changed](Spec{Name: "trash unset"})
	TierSet        = declare[TierRule, Changed](Spec{Name: "tier set"}).checked(checkTierRule)
	TierUnset      = declare[RuleDir, Changed](Spec{Name: "tier unset"})
)

// NewPool describes a data pool. Nil and empty fields select the defaults.
type NewPool struct {
	Name          string
	Size, MinSize *int
	K, M          *int // of an erasure-coded pool, instead of Size
	PGs           *int
	ChunkSize     *int // in bytes
	FailureDomain string
	Class         string // "ssd", "hdd" or "any"
	External      string // an objstore.Outside as JSON, for a pool in external object storage
	Force         bool
}

func (r *NewPool) params() []param {
	count := func(name string, field **int) param {
		return option(name, field, pointer(signed[int](name+" %q: must be a number")))
	}
	return []param{
		arg(&r.Name, text),
		count("size", &r.Size), count("min_size", &r.MinSize), count("k", &r.K), count("m", &r.M),
		count("pgs", &r.PGs), count("chunk_size", &r.ChunkSize),
		option("failure_domain", &r.FailureDomain, text), option("class", &r.Class, text), option("outside", &r.External, text),
		force(&r.Force),
	}
}

// PoolSetting is a property of a pool that can change.
type PoolSetting string

// The settings.
const (
	PoolSize          PoolSetting = "size"
	PoolMinSize       PoolSetting = "min_size"
	PoolPGs           PoolSetting = "pgs"
	PoolAutoscale     PoolSetting = "pg_autoscale_mode"
	PoolChunkSize     PoolSetting = "chunk_size" // in bytes
	PoolFailureDomain PoolSetting = "failure_domain"
	PoolClass         PoolSetting = "class"
)

// PoolChange changes one setting of a pool.
type PoolChange struct {
	Pool    string
	Setting PoolSetting
	Value   string // a name or a decimal number, depending on Setting
	Force   bool
}

func (r *PoolChange) params() []param {
	return []param{arg(&r.Pool, text), arg(&r.Setting, textOf[PoolSetting]()), arg(&r.Value, text), force(&r.Force)}
}

// Number returns the value of a numeric setting.
func (r *PoolChange) Number() (int, error) {
	n, err := strconv.Atoi(r.Value)
	if err != nil {
		return 0, invalid("%s %q: must be a number", r.Setting, r.Value)
	}
	return n, nil
}

func isDirectory(dir objstore.Ino, path string) bool { return dir != 0 && strings.HasPrefix(path, "/") }

// PoolRule sends a directory's new bodies to a pool.
type PoolRule struct {
	Dir   objstore.Ino
	Path  string // from the root of the store
	Pool  string
	Force bool
}

func (r *PoolRule) params() []param {
	return []param{arg(&r.Dir, inode), arg(&r.Path, text), arg(&r.Pool, text), force(&r.Force)}
}

func checkPoolRule(r *PoolRule, args []string, err error) error {
	if err != nil || !isDirectory(r.Dir, r.Path) {
		return invalid("inode %q of directory %q", args[0], args[1])
	}
	return nil
}

// PoolRuleDir identifies a pool rule.
type PoolRuleDir struct {
	Path  string
	Dir   objstore.Ino // 0 if the directory no longer exists; then Path selects the rule
	Force bool
}

func (r *PoolRuleDir) params() []param {
	return []param{arg(&r.Path, text), optionalArg(&r.Dir, inode, r.Dir != 0), force(&r.Force)}
}

// TrashRule sets the retention of a directory's deleted mail.
type TrashRule struct {
	Dir     objstore.Ino
	Path    string
	Seconds int64 // 0 turns the trash off

	Defer  bool         // a shorter retention waits for grace.Period
	Parent objstore.Ino // of Dir; needed with Defer
}

func (r *TrashRule) params() []param {
	return []param{arg(&r.Dir, inode), arg(&r.Path, text), arg(&r.Seconds, seconds), deferred(&r.Defer), option("parent", &r.Parent, inode)}
}

// TrashRuleDir identifies a trash rule; see TrashRule.
type TrashRuleDir struct {
	Path string // for the audit log

	Dir, Parent objstore.Ino
	Defer       bool
}

func (r *TrashRuleDir) params() []param {
	return []param{arg(&r.Dir, inode), option("path", &r.Path, text), deferred(&r.Defer), option("parent", &r.Parent, inode)}
}

func checkTrashRule(r *TrashRule, args []string, err error) error {
	if err != nil || !isDirectory(r.Dir, r.Path) {
		return invalid("trash rule %q", args)
	}
	return nil
}

// TierRule moves a directory's mail to a pool when it reaches an age.
type TierRule struct {
	Dir     objstore.Ino
	Path    string
	Seconds int64 // 0 turns tiering off; then Pool is empty
	Pool    string
}

func (r *TierRule) params() []param {
	pool := optionalArg(&r.Pool, text, r.Seconds != 0 || r.Pool != "")
	return []param{arg(&r.Dir, inode), arg(&r.Path, text), arg(&r.Seconds, seconds), pool}
}

func checkTierRule(r *TierRule, args []string, err error) error {
	if hasPool := len(args) == 4; err != nil || !isDirectory(r.Dir, r.Path) || hasPool != (r.Seconds != 0) {
		return invalid("tier rule %q", args)
	}
	return nil
}

// RuleDir identifies a hold or a tier rule.
type RuleDir struct {
	Dir  objstore.Ino
	Path string // for the audit log
}

func (r *RuleDir) params() []param {
	return []param{arg(&r.Dir, inode), option("path", &r.Path, text)}
}
