package node

import (
	"context"

	"pillarbox/cachefs"
	"pillarbox/internal/adminapi"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

func (m *mount) warmup(req adminapi.TreeRequest) (adminapi.Job[adminapi.WarmupLine], error) {
	if req.Max == 0 {
		if req.Max = 1 << 62; m.Cache != nil {
			req.Max = uint64(m.Cache.Stats().Size)
		}
	}
	var progress cachefs.Warming
	return adminapi.Job[adminapi.WarmupLine]{
		Run: func(ctx context.Context) error { return m.FS.Warm(ctx, &progress, req.Max, req.Inos...) },
		Line: func(done bool, err error) adminapi.WarmupLine {
			line := adminapi.WarmupLine{Warmed: progress.So(req.Max), Done: done}
			if err != nil {
				line.Error = terminal.OneLine(err)
			} else if done && m.Cache != nil && m.Cache.Stats().Away != "" {
				line.Error = "no bodies were cached because the disk cache cannot be used: " + m.Cache.Stats().Away
			}
			return line
		},
	}, nil
}

// drop evicts the bodies below some inodes, and the metadata of their accounts.
func (m *mount) drop(ctx context.Context, req adminapi.TreeRequest) (out adminapi.Dropped, err error) {
	if m.Local != nil && m.Cache == nil {
		return out, fault.Usage.Errorf("a single-node store without --cache-dir has no cache to drop")
	}
	touched, whole, files := map[objstore.VolumeID]bool{}, map[objstore.VolumeID]bool{}, map[objstore.Ino]bool{}
	err = m.FS.Walk(ctx, req.Inos, func(a *objstore.Attr) error {
		vol := a.Ino.Volume()
		touched[vol] = true
		if a.Ino.IsVolumeRoot() {
			whole[vol] = true
		}
		if a.Mode&objstore.ModeType == objstore.ModeRegular {
			out.Files++
			m.FS.DropPages(a.Ino)
			if !whole[vol] {
				files[a.Ino] = true
			}
		}
		return nil
	})
	m.Client.Forget(func(vol objstore.VolumeID) bool { return touched[vol] })
	if err == nil && m.Cache != nil {
		m.Cache.Wait() // for queued writes
		out.Bodies, out.Bytes, err = m.Cache.Drop(func(ino objstore.Ino) bool { return whole[ino.Volume()] || files[ino] })
	}
	return out, err
}
