package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/offsite"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Findings describe what a restore cannot bring back. Files in the trash count too.
type Findings struct {
	LostFiles      int      `json:"lost_files"`           // that lack a body
	LostPaths      []string `json:"lost_paths,omitempty"` // every name of those files
	UncheckedFiles int      `json:"unchecked_files,omitempty"`
	KeyErrors      []string `json:"key_errors,omitempty"` // one for each account that cannot be decrypted
	MetadataErrors []string `json:"metadata_errors,omitempty"`
}

// Incomplete reports whether something is known not to be restorable.
func (f Findings) Incomplete() bool { return f.LostFiles+len(f.KeyErrors)+len(f.MetadataErrors) > 0 }

// nameAccounts returns the paths of the accounts. NeedsName has an entry for each volume that exists.
func (in *inventory) nameAccounts(ctx context.Context, needsName map[objstore.VolumeID]bool) (map[objstore.VolumeID]string, error) {
	accounts := map[objstore.VolumeID]string{objstore.RootVolume: "/"}
	err := in.walk(ctx, objstore.RootVolume, "/", func(_, ino objstore.Ino, name string) {
		if ino.IsVolumeRoot() {
			accounts[ino.Volume()] = name
		}
	})
	return accounts, cmp.Or(in.noteDamage(err), in.noteDamage(in.checkAccounts(accounts, needsName)))
}

// checkVolumes returns the findings within the inventory's volumes.
func (in *inventory) checkVolumes(ctx context.Context, accounts map[objstore.VolumeID]string) (f Findings, _ error) {
	affected := map[objstore.VolumeID]bool{}
	for id := range in.lost {
		affected[id.Ino.Volume()] = true
	}
	for id := range in.unchecked {
		affected[id.Ino.Volume()] = true
	}
	for _, vol := range in.volumes {
		account := cmp.Or(accounts[vol], fmt.Sprintf("(removed account %d)", vol))
		if err := in.keyErrors[vol]; err != nil {
			f.KeyErrors = append(f.KeyErrors, fmt.Sprintf("%s: %v", account, err))
		}
		err := cmp.Or(context.Cause(ctx), in.checkVolume(vol, account))
		if err == nil && affected[vol] {
			err = in.addFiles(ctx, &f, vol, account)
		}
		if err := in.noteDamage(err); err != nil {
			return f, err
		}
	}
	f.MetadataErrors = in.metadataErrors
	return f, nil
}

func (f *Findings) add(other Findings) {
	f.LostFiles, f.UncheckedFiles = f.LostFiles+other.LostFiles, f.UncheckedFiles+other.UncheckedFiles
	f.LostPaths, f.KeyErrors = append(f.LostPaths, other.LostPaths...), append(f.KeyErrors, other.KeyErrors...)
	f.MetadataErrors = append(f.MetadataErrors, other.MetadataErrors...)
}

func (f *Findings) sort() {
	for _, list := range [][]string{f.LostPaths, f.KeyErrors, f.MetadataErrors} {
		slices.Sort(list)
	}
}

// checkAccounts compares the accounts that have a name with the volumes that exist.
func (in *inventory) checkAccounts(accounts map[objstore.VolumeID]string, needsName map[objstore.VolumeID]bool) error {
	var pending []objstore.VolumeID // being created or removed
	err := in.view(objstore.RootVolume, func(v volume.View) (err error) {
		pending, err = volume.Pending(v)
		return err
	})
	if err != nil {
		return err
	}
	dangling, unnamed := offsite.Reconcile(accounts, needsName)
	for _, vol := range unnamed {
		if !slices.Contains(pending, vol) {
			in.metadataErrors = append(in.metadataErrors, fmt.Sprintf("volume %d: no directory leads to this account", vol))
		}
	}
	for _, vol := range dangling {
		if _, exists := needsName[vol]; !exists && !slices.Contains(pending, vol) {
			in.metadataErrors = append(in.metadataErrors, fmt.Sprintf("%s: volume %d is missing", accounts[vol], vol))
		}
	}
	return nil
}

func (in *inventory) checkVolume(vol objstore.VolumeID, account string) error {
	return in.view(vol, func(v volume.View) error {
		return volume.Check(v, vol, func(p volume.Problem) {
			in.metadataErrors = append(in.metadataErrors, fmt.Sprintf("%s: %v", account, p))
		})
	})
}

// addFiles adds the files of a volume that use lost or unchecked chunks.
func (in *inventory) addFiles(ctx context.Context, f *Findings, vol objstore.VolumeID, account string) error {
	named, unchecked := map[objstore.Ino]bool{}, map[objstore.Ino]bool{} // named has every lost file
	err := shipping.EachExtent(ctx, in.view, vol, func(_ volume.View, file *objstore.Attr, e objstore.Extent) {
		if in.lost[e.Chunk] != nil {
			named[file.Ino] = false
		} else if in.unchecked[e.Chunk] {
			unchecked[file.Ino] = true
		}
	})
	f.LostFiles, f.UncheckedFiles = f.LostFiles+len(named), f.UncheckedFiles+len(unchecked)
	if err == nil && len(named) > 0 {
		err = in.walk(ctx, vol, account, func(_, ino objstore.Ino, name string) {
			if _, lost := named[ino]; lost {
				named[ino], f.LostPaths = true, append(f.LostPaths, name)
			}
		})
	}
	for ino, found := range named {
		if !found {
			f.LostPaths = append(f.LostPaths, fmt.Sprintf("(trash) inode %d of %s", uint64(ino), account))
		}
	}
	return err
}

func (in *inventory) walk(ctx context.Context, vol objstore.VolumeID, top string, visit func(dir, ino objstore.Ino, name string)) error {
	return in.view(vol, func(v volume.View) error {
		if err := offsite.Walk(ctx, v, vol, top, visit); !objstore.Gone(err) {
			return err
		}
		return nil // a removed account, or damage that volume.Check reports
	})
}
