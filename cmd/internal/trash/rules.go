package trash

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Rule is a trash rule with its directory's current path on the mount.
type Rule struct {
	objstore.TrashRule
	Removed bool `json:"removed,omitempty"` // the directory is gone; the rule covers only its trash
}

// Settings are a store's trash rules, seen from a path on a mount.
type Settings struct {
	adminapi.TrashSettings
	// Applicable has the rule that applies at the path, and then the rules below it.
	Applicable []Rule

	mount *Mount
	ino   objstore.Ino   // 0 unless the path is a directory
	above []objstore.Ino // the existing directories above the path, nearest first
}

// Settings reads the store's trash rules.
func (m *Mount) Settings(ctx context.Context) (s Settings, err error) {
	s.mount = m
	for dir := m.Path; mountpoint.Within(dir, m.top.Name()); dir = filepath.Dir(dir) {
		switch ino, links, err := lstat(dir); {
		case err != nil && !isMissing(err):
			return s, err
		case links > 0 && dir == m.Path:
			s.ino = ino
		case links > 0:
			s.above = append(s.above, ino)
		}
		if dir == "/" {
			break
		}
	}
	if s.TrashSettings, err = adminapi.TrashRules.Call(ctx, m.Target, adminapi.None{}); err != nil {
		return s, err
	}
	nearest := s.Rules.Nearest(s.Dirs()...)
	for i, r := range append([]objstore.TrashRule{nearest}, s.Rules...) {
		rule := Rule{TrashRule: r}
		if rule.Path, rule.Removed, err = m.Locate(ctx, r.Dir, r.Path); err != nil {
			return s, err
		}
		if i == 0 || r.Dir != nearest.Dir && mountpoint.Within(rule.Path, m.Path) {
			s.Applicable = append(s.Applicable, rule)
		}
	}
	return s, nil
}

// Dirs returns the path's directory and the directories above it, nearest first.
func (s Settings) Dirs() []objstore.Ino { return append([]objstore.Ino{s.ino}, s.above...) }

// Locate returns the current path of a rule's directory, which may have been renamed or
// removed since it had the given path in the store.
func (m *Mount) Locate(ctx context.Context, dir objstore.Ino, was string) (path string, removed bool, err error) {
	was = filepath.Join(m.top.Name(), was)
	if ino, _, _ := lstat(was); ino == dir {
		return was, false, nil
	}
	path, err = adminapi.Unpack(adminapi.PathOfDir.Call(ctx, m.Target, dir))
	if objstore.Gone(err) {
		return was, true, nil
	}
	return filepath.Join(m.top.Name(), path), false, err
}

// RuleTarget returns the path's directory and its path in the store, if it can have a rule.
func (s Settings) RuleTarget() (dir objstore.Ino, path string, err error) {
	path = filepath.Join("/", strings.TrimPrefix(s.mount.Path, s.mount.top.Name()))
	isDomain := s.ino != 0 && s.ino.Volume() == objstore.RootVolume && strings.Count(path, "/") == s.VolumeDepth-1
	if !s.ino.IsVolumeRoot() && !isDomain {
		return 0, "", fault.Usage.Errorf("%s is not the mount point, an existing domain or an existing account; accounts are the directories at depth %d",
			s.mount.Path, s.VolumeDepth)
	}
	return s.ino, path, nil
}

// RuleChange is a command for the monitors.
type RuleChange struct {
	Words     []string
	Retention time.Duration // at the path afterwards
	Shortens  bool
}

// Set returns the change that sets the path's retention.
func (s Settings) Set(retention time.Duration) (RuleChange, error) {
	dir, path, err := s.RuleTarget()
	if err != nil {
		return RuleChange{}, err
	}
	words := []string{"trash", "set", strconv.FormatUint(uint64(dir), 10), path, strconv.FormatInt(int64(retention/time.Second), 10)}
	return RuleChange{words, retention, retention < s.Applicable[0].Retention()}, nil
}

// Unset returns the change that removes the path's rule, or else that of a removed
// directory with this path.
func (s Settings) Unset() (RuleChange, error) {
	if s.ino == objstore.VolumeRoot(objstore.RootVolume) {
		return RuleChange{}, fault.Usage.Errorf("no rule applies above the mount point; give it a retention, or off, with 'pillarbox trash set'")
	}
	i := slices.IndexFunc(s.Applicable, func(r Rule) bool { return r.Path == s.mount.Path })
	if i < 0 {
		return RuleChange{Retention: s.Applicable[0].Retention()}, nil
	}
	rule, inherited := s.Applicable[i], s.Rules.Nearest(s.above...).Retention()
	return RuleChange{[]string{"trash", "unset", strconv.FormatUint(uint64(rule.Dir), 10)}, inherited, inherited < rule.Retention()}, nil
}
