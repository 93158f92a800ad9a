package restore

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/onmount"
)

// resyncSdbox has Dovecot rebuild each live index that lacks a file of its folder, or lists a missing one. It would hide the first, and
// count the second as present. A delivery or an expunge causes that for a moment, so only a difference that lasts counts.
func (d *dboxMerge) resyncSdbox(ctx context.Context) error {
	if d.DryRun {
		return nil
	}
	before, err := d.sdboxDifferences(ctx)
	if err != nil { // Dovecot has met a damaged index, and rebuilt it
		before, err = d.sdboxDifferences(ctx)
	}
	if err != nil || len(before) == 0 {
		return err
	}
	lasting, err := d.sdboxDifferences(ctx)
	maps.DeleteFunc(lasting, func(path, _ string) bool { return before[path] == "" })
	for _, folder := range slices.Compact(slices.Sorted(maps.Values(lasting))) {
		if _, err := d.live.Run(ctx, "force-resync", folder); err != nil {
			return err
		}
	}
	return err
}

// sdboxDifferences returns the folder of each path that only its index or only its directory has.
func (d *dboxMerge) sdboxDifferences(ctx context.Context) (map[string]string, error) {
	folders, err := d.live.Run(ctx, "mailbox list")
	if err != nil {
		return nil, err
	}
	differing := map[string]string{}
	for _, f := range folders {
		dir := d.mailsOf(d.names.Plain(f.Folder))
		entries, err := os.ReadDir(dir)
		if err != nil && !onmount.IsMissing(err) {
			return nil, err
		}
		for _, e := range entries {
			if path := filepath.Join(dir, e.Name()); maildir.IsDboxFile(path) {
				differing[path] = f.Folder
			}
		}
	}
	indexed, err := d.live.Run(ctx, "fetch", "mailbox uid", "all")
	for _, m := range indexed {
		path := filepath.Join(d.mailsOf(d.names.Plain(m.Folder)), maildir.SdboxPrefix+m.UID.String())
		if differing[path] != "" {
			delete(differing, path)
		} else if d.isLiveFolder(m.Folder) {
			differing[path] = m.Folder
		}
	}
	return differing, err
}
