package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// cursor is the progress of an osdSink. A data directory has it in datadir.RebuildMark.
type cursor struct {
	Source     string `json:"source"`
	FSID       string `json:"fsid"` // of a store that is restored from a backup
	Steps      int    `json:"steps"`
	Loaded     bool   `json:"loaded"`
	AsOf       int64  `json:"as_of"`
	LogObjects int    `json:"log_objects"`
}

// osdSink is a sink in a local directory.
type osdSink struct {
	*osd.OSD
	opt     osd.Options
	at      cursor
	save    func(cursor) error
	filter  func(volume.Delta) volume.Delta // may be nil
	volumes []objstore.VolumeID             // set by survey
}

// withTempSink calls fn with a sink that keeps the filtered writes until fn returns.
func (r *driver) withTempSink(ctx context.Context, s *source, filter func(volume.Delta) volume.Delta, fn func(*osdSink) error) error {
	dst := &osdSink{opt: osd.Options{Map: detachedMap(s.about.Map), Log: slog.New(slog.DiscardHandler)}, filter: filter, save: func(cursor) error { return nil }}
	return doveadm.WithTempDir(r.opt.Log, func(dir string, _ *os.File) error {
		dst.opt.Dir = filepath.Join(dir, "osd")
		if err := os.Mkdir(dst.opt.Dir, 0o700); err != nil {
			return err
		}
		if err := dst.open(ctx); err != nil {
			return err
		}
		err := fn(dst) // it may reopen the OSD
		return errors.Join(err, dst.Close())
	})
}

// open lets the OSD free nothing while it has only a part of the state. Afterwards, an unclean
// start removes the files that were open and unlinked when the old host stopped.
func (s *osdSink) open(ctx context.Context) error {
	opt := s.opt
	opt.Follows, opt.Unclean = opt.Follows || !s.at.Loaded, s.at.Loaded
	o, err := osd.Open(ctx, opt)
	if err != nil {
		return err
	}
	select {
	case <-o.Settled():
		s.OSD = o
		return nil
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), o.Close())
	}
}

func (s *osdSink) Loaded() (int, bool, int64) { return s.at.Steps, s.at.Loaded, s.at.AsOf }

func (s *osdSink) Load(_ context.Context, steps int, d volume.Delta) (err error) {
	if s.filter != nil {
		d = s.filter(d)
	}
	if len(d) > 0 {
		err = s.naming(s.Restore(d))
	}
	if err != nil || steps == s.at.Steps {
		return err
	}
	s.at.Steps = steps
	return s.save(s.at)
}

func (s *osdSink) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	return s.naming(s.OSD.PutChunk(ctx, id, data))
}

// naming adds the directory to the error of a write, which could otherwise be taken for one of the live store.
func (s *osdSink) naming(err error) error {
	if err != nil {
		return fmt.Errorf("write to %s: %w", s.opt.Dir, err)
	}
	return nil
}

func (s *osdSink) EndLoad(ctx context.Context, asOf int64) error {
	s.at.Loaded, s.at.AsOf = true, asOf
	if err := errors.Join(s.Close(), s.save(s.at)); err != nil {
		return err
	}
	return s.open(ctx)
}

func (s *osdSink) survey(context.Context) (*inventory, map[objstore.VolumeID]bool, error) {
	in, needsName := newInventory(shipping.ViewerOf(s.OSD)), map[objstore.VolumeID]bool{}
	vols, err := shipping.VolumesOf(s.OSD)
	s.volumes = vols
	for _, vol := range vols {
		err = cmp.Or(err, in.noteDamage(in.view(vol, func(v volume.View) error {
			exists, needs, err := volume.NeedsName(v, vol)
			if exists || err != nil {
				needsName[vol] = needs && err == nil
			}
			return err
		})))
	}
	return in, needsName, err
}

func (s *osdSink) visit(ctx context.Context, progress progressFunc, fn visitor) error {
	_, err := fn(ctx, shipping.ViewerOf(s.OSD), s.volumes, progress)
	return err
}

func (s *osdSink) held(ctx context.Context, id objstore.ChunkID) []byte {
	size, err := s.Site().ChunkSize(ctx, id)
	if data := make([]byte, size); err == nil && s.ReadChunk(ctx, s.Map().Group(id.Ino.Volume()), id, 0, data) == nil {
		return data
	}
	return nil
}
