package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/mon/monapi"
	"pillarbox/mon/pki"
	"pillarbox/objstore/fault"
)

// chooseMount checks the mount point, and fills in [mount].
func (m *machine) chooseMount(ctx context.Context) error {
	s := m.host.settings
	current, running := s.Get("mount", "mountpoint"), active(ctx, mountService.unit())
	if m.opt.Mount == "" && (!m.server || running && (m.store.dir != "" || m.opt.KeyFile != "") || !running && enabled(ctx, mountService.unit())) {
		m.opt.Mount = current
	}
	if running && m.founding && m.store.dir == "" {
		return fault.Mountpoint.Errorf("another store is mounted on %s; run 'systemctl stop pillarbox-mount' first", current)
	}
	s.Set("mount", "data")
	s.Set("mount", "conf", m.host.confDir(mountService))
	point := m.opt.Mount
	if point == "" {
		return nil
	}
	for _, d := range append(m.host.disks(), disk{dir: stateDir}) {
		if mountpoint.Within(d.dir, point) || mountpoint.Within(point, d.dir) {
			return fault.Mountpoint.Errorf("the mount point %s and %s overlap", point, d.dir)
		}
	}
	if resolved, _ := mountpoint.Resolve(current); running && point != resolved && point != current {
		return fault.Mountpoint.Errorf("the store is mounted on %s; to move it, run 'systemctl stop pillarbox-mount' first", current)
	}
	if running {
		return nil
	}
	if err := m.checkPoolFiles("mount", m.cm); err != nil && (m.joining || !joined(m.host.confDir(mountService))) {
		return err
	}
	s.Set("mount", "mountpoint", point)
	s.Set("dashboard", "mountpoint", point)
	if !exists(point) {
		return mountpoint.CheckFUSE()
	}
	if err := cmp.Or(mountpoint.Check(point, true), mountpoint.CheckFUSE()); err != nil {
		return err
	}
	if mountpoint.Check(point, s.Get("mount", "nonempty") == "true") != nil {
		return fault.Mountpoint.Errorf("the mount point %s is not empty; choose another, and move existing mail with 'pillarbox migrate'", point)
	}
	return nil
}

func (m *machine) addMount(ctx context.Context) {
	point, unit := m.opt.Mount, mountService.unit()
	switch {
	case point == "":
		return
	case m.store.dir != "" || !inService(ctx, unit):
		m.add("mount the store on "+point, m.mount)
	case m.opt.KeyFile != "":
		m.add("reload the mount", reloadMount)
	}
	m.add("check the mount", m.checkMount)
}

func reloadMount(ctx context.Context) error {
	unit := mountService.unit()
	if err := systemctl(ctx, "reload", unit); err != nil {
		return fmt.Errorf("%w; its log ends with: %s", err, lastLogLine(ctx, unit))
	}
	return nil
}

func queryMount[T any](ctx context.Context, point string, query func(*admin.Store, context.Context) (T, error)) (none T, _ error) {
	store, err := admin.Open(admin.Selector{Point: point, Conf: adminDir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return none, err
	}
	defer func() { _ = store.Close() }() // nothing was written
	return query(store, ctx)
}

func mountHealth(ctx context.Context, point string) (*monapi.Status, error) {
	return queryMount(ctx, point, (*admin.Store).Health)
}

// checkMount finds a missing key file. It also lets the final health report include the mount's keys.
func (m *machine) checkMount(ctx context.Context) error {
	keys, err := queryMount(ctx, m.opt.Mount, (*admin.Store).RefreshKeys)
	if keys.Blocked {
		return errors.New("the store is encrypted; copy its key file to this host, and add --key-file FILE")
	}
	if keys.Postponed {
		m.warn("encryption is not on yet; it begins by itself once 'setup --key-file' has run on the hosts that 'pillarbox health detail' names")
	}
	return err
}

func (m *machine) mount(ctx context.Context) error {
	point := m.opt.Mount
	if err := m.enroll(ctx, mountService); err != nil {
		return err
	}
	if mounted, err := mountpoint.At(point); err == nil && mounted == nil {
		if err := os.MkdirAll(point, 0o755); err != nil {
			return err
		}
		if err := mountpoint.Protect(point); err != nil {
			m.warn(fmt.Sprintf("root can write into %s while the store is unmounted, because 'chattr +i' failed: %v", point, err))
		}
	}
	var bare unix.Stat_t
	hasOwner := unix.Stat(point, &bare) == nil && bare.Uid != 0
	if err := m.start(ctx, mountService.unit()); err != nil || !hasOwner || m.joining || !m.server {
		return err
	}
	return adoptOwner(point, &bare)
}

// adoptOwner gives an unused store the owner and mode of its mount point, so that the mail servers can create accounts.
func adoptOwner(point string, bare *unix.Stat_t) error {
	var root unix.Stat_t
	entries, err := os.ReadDir(point)
	if err = cmp.Or(err, unix.Stat(point, &root)); err != nil || len(entries) > 0 || root.Uid != 0 {
		return err
	}
	return cmp.Or(os.Chown(point, int(bare.Uid), int(bare.Gid)), unix.Chmod(point, bare.Mode&0o7777))
}

func (m *machine) enroll(ctx context.Context, s service) error {
	return m.cluster.enroll(ctx, m.host.confDir(s), pki.Client, s.clientName(m.host.name))
}
