package rescue

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// A disk holds large bodies whose metadata is on other disks, so it is needed until those have been
// rescued. The destination records each rescued disk, so that they can be given one at a time.

// rescuedAttr names the root directory's attribute for an OSD whose files are all in the store.
func rescuedAttr(o objstore.OSDInfo) string { return originAttr + ".osd-" + o.UUID }

// rescuedValue changes when the OSD runs again, or when the destination may have lost the files.
func rescuedValue(o objstore.OSDInfo, live *objstore.Map) string {
	state := fmt.Appendln(nil, o.Run, live.FSID, live.FencedOSDs(), live.LostGroups)
	for _, member := range live.OSDs {
		state = fmt.Appendln(state, member.UUID)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(state))
}

func (s *source) inDestination(o objstore.OSDInfo) bool {
	live := s.to.Client.Map()
	return live.FSID == s.cm.FSID && isMember(live, o)
}

// recordRescued requires that nothing has failed.
func (s *source) recordRescued(ctx context.Context) error {
	self := s.cm.OSD(s.disk.id)
	if self == nil || self.UUID == "" || len(s.cm.OSDs) == 1 || s.inDestination(*self) || s.opt.DryRun {
		return nil
	}
	if err := s.to.SetXattr(ctx, objstore.SetXattr{Ino: rootDir, Name: rescuedAttr(*self), Value: []byte(rescuedValue(*self, s.to.Client.Map()))}); err != nil {
		return fmt.Errorf("record the rescue of %s: %w", s.disk.dir, err)
	}
	return nil
}

// checkOwnerless fails if a source has bodies that the rescue of another disk may need. All sources are of one store.
func (all sources) checkOwnerless(ctx context.Context, s *source) error {
	if s.ownerless == 0 {
		return nil
	}
	var absent []string
	for _, o := range s.cm.OSDs {
		given := slices.ContainsFunc(all, func(other *source) bool {
			self := other.cm.OSD(o.ID)
			return other.disk.id == o.ID && (self == nil || self.UUID == o.UUID)
		})
		if given || o.Witness || s.inDestination(o) {
			continue
		}
		if record, err := s.to.xattr(ctx, rootDir, rescuedAttr(o)); err != nil {
			return err
		} else if record != rescuedValue(o, s.to.Client.Map()) {
			absent = append(absent, fmt.Sprint("osd.", o.ID))
		}
	}
	if len(absent) == 0 {
		return nil
	}
	return fmt.Errorf("no source has the metadata of %s, which may belong to deleted files or to lost mail; "+
		"also give %s, or rescue those and repeat this command; if those disks are destroyed, no rescue can use these bodies",
		plural.Count(s.ownerless, "large body", "large bodies"), strings.Join(absent, ", "))
}
