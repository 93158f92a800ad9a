package shipping

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/ops/accountkeys"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// locationKeys are the keys of a key file, with seal.Root.LocationKey in the place of the newest.
type locationKeys struct {
	*seal.MasterKeys
	file *seal.MasterKeys
	root seal.Root
}

func readLocationKeys(file string, root seal.Root) (k locationKeys, err error) {
	k.root = root
	if k.file, err = seal.ReadKeys(file); err != nil {
		return k, err
	}
	first, err := root.LocationKey(k.file)
	if objstore.Gone(err) { // a new mirror has no root, and so nothing to restore yet
		first, err = k.file.Newest(), nil
	}
	if err == nil {
		k.MasterKeys = k.file.Preferring(first)
	}
	return k, err
}

func describeWriter(keyFile string, keys *seal.MasterKeys) (*accountkeys.BackupWriter, error) {
	host, err := os.Hostname()
	if err == nil {
		keyFile, err = filepath.Abs(keyFile)
	}
	return &accountkeys.BackupWriter{Host: host, KeyFile: keyFile, Keys: keys.IDs()}, err
}

// uncopied returns the location's master key if that has no checked copy, or else the file's newest if that has none.
func (k locationKeys) uncopied() (none monapi.UncopiedKey, _ error) {
	for _, key := range []*seal.MasterKey{k.Newest(), k.file.Newest()} {
		if copied, err := k.root.Copied(key); err != nil {
			return none, err
		} else if !copied {
			return monapi.UncopiedKey{ID: key.String(), InUse: key == k.Newest()}, nil
		}
	}
	return none, nil
}

// report updates the monitors' record of the uncopied key. A host whose file lacks that key cannot clear it.
func (k locationKeys) report(ctx context.Context, mons monapi.Sender, recorded string) (monapi.UncopiedKey, error) {
	key, err := k.uncopied()
	if err != nil || key.ID == recorded || key.ID == "" && !slices.Contains(k.IDs(), recorded) {
		return key, err
	}
	return key, ReportUncopiedKey(ctx, mons, key)
}

// ReportUncopiedKey makes health warn that a master key has no checked copy. The zero value ends that.
func ReportUncopiedKey(ctx context.Context, mons monapi.Sender, key monapi.UncopiedKey) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return monapi.BackupKey.Send(ctx, mons, key)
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
		_, err = keys.report(ctx, src.About.Users, src.About.uncopiedKey())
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
