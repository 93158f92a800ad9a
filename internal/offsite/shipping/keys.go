package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"

	"pillarbox/internal/accountkeys"
	"pillarbox/internal/core/moncmd"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// locationKeys are the keys of a key file, with accountkeys.LocationKey in the place of the newest.
type locationKeys struct {
	*seal.MasterKeys
	uncopied string // the file's newest key, if that is another
}

func readLocationKeys(file string, rootAttr func(name string) ([]byte, error)) (k locationKeys, _ error) {
	keys, err := seal.ReadKeys(file)
	if err != nil {
		return k, err
	}
	first, err := accountkeys.LocationKey(keys, rootAttr)
	if err != nil {
		return k, err
	}
	if k.MasterKeys = keys.Without(first.ID).With(first); first != keys.Newest() {
		k.uncopied = keys.Newest().String()
	}
	return k, nil
}

// report updates the monitors' record of the uncopied key. A host whose file lacks that key cannot clear it.
func (k locationKeys) report(ctx context.Context, mons mon.S3Client, recorded string) error {
	known := slices.ContainsFunc(k.List(), func(m *seal.MasterKey) bool { return m.String() == recorded })
	if k.uncopied == recorded || k.uncopied == "" && !known {
		return nil
	}
	return ReportUncopiedKey(ctx, mons, k.uncopied)
}

// ReportUncopiedKey makes health warn that the checked copy of the key file lacks a key. An empty ID ends that.
func ReportUncopiedKey(ctx context.Context, mons mon.S3Client, id string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := moncmd.BackupKey.Send(ctx, mons, moncmd.UncopiedKey{ID: id}, &moncmd.None{})
	if errors.Is(err, objstore.Invalid) { // the monitor runs an older release
		return nil
	}
	return err
}

func (src Source) keys(ctx context.Context) (locationKeys, error) {
	return readLocationKeys(src.KeyFile, func(name string) ([]byte, error) {
		return src.OSD.GetXattr(ctx, src.OSD.Map().Group(objstore.RootVolume), objstore.VolumeRoot(objstore.RootVolume), name)
	})
}

// describe implements ship.Options.About, whose regular calls also keep the record of the uncopied key current.
func (src Source) describe(ctx context.Context, log *slog.Logger) (json.RawMessage, error) {
	about, err := src.About.Encode(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := src.keys(ctx)
	if err == nil {
		err = keys.report(ctx, src.About.Users, src.About.uncopiedKey())
	}
	if err != nil {
		log.Debug("cannot report whether the key file has a checked copy; retrying", "err", err)
	}
	return about, nil
}

// uncopiedKey returns the monitors' record as of the last Encode.
func (c *AboutCache) uncopiedKey() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.backups.UncopiedKey
}
