package admin

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
)

// ImportTarget describes the store that holds a directory, which need not exist yet.
func ImportTarget(ctx context.Context, dir string) (mailimport.Store, error) {
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		dir = filepath.Dir(dir)
	}
	mount, err := mountpoint.OfStore(dir)
	if err != nil {
		return mailimport.Store{}, err
	}
	st, err := adminapi.Status.Call(ctx, adminapi.MountAt(mount), adminapi.None{})
	if err != nil {
		return mailimport.Store{}, err
	}
	return mailimport.Store{Point: mount.Point, Depth: st.Depth, Hashed: st.HashedHomes, Cluster: st.Conf != ""}, nil
}

// HeldPaths returns the directories of the holds above, at and below the selected path.
func (s *Store) HeldPaths(ctx context.Context) (paths []string, _ error) {
	holds, err := s.HoldsInMap(ctx)
	for _, h := range holds {
		paths = append(paths, h.Path)
	}
	return paths, err
}

// OtherMountHosts implements migration.Options.OtherHosts.
func (s *Store) OtherMountHosts(ctx context.Context) ([]string, error) {
	self, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	clients, err := monapi.ClientList.Call(ctx, s.Command, monapi.None{})
	return otherMountHosts(self, clients), err
}

func otherMountHosts(self string, clients []monapi.ClientInfo) (hosts []string) {
	var namesakes []monapi.ClientInfo // cloned machines may share their name
	for _, c := range clients {
		switch isMount := c.Kind == monapi.MountClient; {
		case !isMount || c.Revoked:
		case c.Host != self:
			hosts = append(hosts, cmp.Or(c.Host, c.Addr))
		default:
			elsewhere := func(other monapi.ClientInfo) bool { return other.Addr != c.Addr || other.Place == c.Place }
			if slices.ContainsFunc(namesakes, elsewhere) {
				hosts = append(hosts, "another host named "+self+" (see 'pillarbox client ls')")
			}
			namesakes = append(namesakes, c)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// HasBackup reports whether the store has any complete backup.
func (s *Store) HasBackup(ctx context.Context) (bool, error) {
	status, err := monapi.GetBackupStatus.Call(ctx, s.Command, monapi.None{})
	return err == nil && status.LastComplete != nil, err
}

// NeedsBackup implements migration.Options.NeedsBackup.
func (s *Store) NeedsBackup(ctx context.Context, moved bool) (bool, error) {
	if moved {
		if err := monapi.BackupNeeded.Send(ctx, s.Command, monapi.None{}); err != nil {
			return true, err
		}
	}
	status, err := monapi.GetBackupStatus.Call(ctx, s.Command, monapi.None{})
	return err != nil || status.Needed, err
}
