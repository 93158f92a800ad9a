package trash

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/mountpoint"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Settings are a store's trash rules, seen from a path on a mount.
type Settings struct {
	adminapi.TrashSettings
	Target adminapi.Target

	point string
	path  string         // from the root of the store
	ino   objstore.Ino   // 0 unless the path is a directory
	above []objstore.Ino // the existing directories from the path upwards
}

// ReadSettings reads the trash rules of the store that holds a path.
func ReadSettings(ctx context.Context, path string) (s Settings, _ error) {
	m, err := Open(path)
	if err != nil {
		return s, err
	}
	defer m.Close()
	s.Target, s.point, s.path = m.Target, m.top.Name(), filepath.Join("/", strings.TrimPrefix(m.Path, m.top.Name()))
	for dir := m.Path; ; dir = filepath.Dir(dir) {
		if ino, links, err := lstat(dir); err != nil && !isMissing(err) {
			return s, err
		} else if links > 0 {
			if s.above = append(s.above, ino); dir == m.Path {
				s.ino = ino
			}
		}
		if dir == s.point {
			break
		}
	}
	s.TrashSettings, err = adminapi.TrashRules.Call(ctx, m.Target, adminapi.None{})
	return s, err
}

// Applicable returns the rule that applies at the path, and then the rules below it.
// Their paths are on the mount.
func (s Settings) Applicable() []objstore.TrashRule {
	rules := []objstore.TrashRule{s.Rules.Nearest(s.above...)}
	for _, r := range s.Rules {
		if r.Dir != rules[0].Dir && mountpoint.Within(r.Path, s.path) {
			rules = append(rules, r)
		}
	}
	for i := range rules {
		rules[i].Path = filepath.Join(s.point, rules[i].Path)
	}
	return rules
}

// SetCommand returns the monitor command that sets the path's retention.
func (s Settings) SetCommand(retention time.Duration) ([]string, error) {
	isDomain := s.ino != 0 && s.ino.Volume() == objstore.RootVolume && strings.Count(s.path, "/") == s.VolumeDepth-1
	if !s.ino.IsVolumeRoot() && !isDomain {
		return nil, fault.Usage.Errorf("%s is not the mount point, an existing domain or an existing account; accounts are the directories at depth %d",
			filepath.Join(s.point, s.path), s.VolumeDepth)
	}
	return []string{"trash", "set", strconv.FormatUint(uint64(s.ino), 10), s.path, strconv.FormatInt(int64(retention/time.Second), 10)}, nil
}

// UnsetCommand returns the monitor command that removes the path's rule.
func (s Settings) UnsetCommand() []string {
	return []string{"trash", "unset", strconv.FormatUint(uint64(s.ino), 10), s.path}
}
