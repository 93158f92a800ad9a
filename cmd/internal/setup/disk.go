package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/serviceuser"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/mon/member"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// minFree is the least free space for a new OSD.
const minFree = 1 << 30

// disk is the directory of an OSD, with the name of its table and unit.
type disk struct{ name, dir string }

func (d disk) table() string { return "osd." + d.name }

func (d disk) unit() string { return "pillarbox-osd@" + d.name }

// in returns the OSD whose data the directory has, or nil.
func (d disk) in(cm *objstore.Map) *objstore.OSDInfo {
	if conf := confOf(d.dir); conf.OSD != nil && cm.OSD(*conf.OSD) != nil && cm.OSD(*conf.OSD).UUID == conf.UUID {
		return cm.OSD(*conf.OSD)
	}
	return nil
}

func isStore(dir string) bool { return dir != "" && exists(filepath.Join(dir, datadir.StoreFile)) }

// disks lists the OSDs in the settings.
func (h *host) disks() (list []disk) {
	for _, name := range h.settings.Instances("osd") {
		list = append(list, disk{name, h.settings.Get("osd."+name, "data")})
	}
	return list
}

// osdOf returns the OSD that a table was set up for, also if its disk is dead or has been swapped.
func (h *host) osdOf(d disk, cm *objstore.Map) *objstore.OSDInfo {
	addr := h.settings.Get(d.table(), "addr")
	if i := slices.IndexFunc(cm.OSDs, func(o objstore.OSDInfo) bool { return addr != "" && o.Addr == addr }); i >= 0 {
		return cmp.Or(d.in(cm), &cm.OSDs[i])
	}
	return d.in(cm)
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// diskAt returns the table of a directory, and adds it if it is missing.
func (h *host) diskAt(dir string) disk {
	for _, d := range h.disks() {
		if resolved, _ := mountpoint.Resolve(d.dir); resolved == dir || d.dir == dir {
			return d
		}
	}
	base := notInName.ReplaceAllString(filepath.Base(dir), "_")
	d := disk{base, dir}
	for n := 2; slices.Contains(h.settings.Instances("osd"), d.name); n++ {
		d.name = fmt.Sprint(base, "-", n)
	}
	h.settings.Set(d.table(), "data", dir)
	return d
}

// freeAddress returns an address that neither the map nor another table has.
func (h *host) freeAddress(machine string, own disk, cm *objstore.Map) string {
	for port := firstOSDPort; ; port++ {
		addr := withPort(machine, port)
		inTable := func(d disk) bool {
			return d != own && strings.HasSuffix(cmp.Or(h.settings.Get(d.table(), "addr"), confOf(d.dir).Addr), fmt.Sprint(":", port))
		}
		if !slices.ContainsFunc(h.disks(), inTable) && !slices.ContainsFunc(cm.OSDs, func(o objstore.OSDInfo) bool { return o.Addr == addr }) {
			return addr
		}
	}
}

func device(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st) // 0 matches no device
	return st.Dev
}

// checkDirectory checks that a daemon can use a directory.
func checkDirectory(ctx context.Context, dir string) error {
	if err := datadir.CheckMounted(dir); err != nil {
		return err
	}
	if st, err := os.Stat(dir); err != nil {
		return fault.Usage.Errorf("--disk: %w; name the directory on which the disk is mounted", err)
	} else if !st.IsDir() {
		return fault.Usage.Errorf("--disk %s is not a directory; create a file system, mount it through /etc/fstab, and name its mount point", dir)
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return fmt.Errorf("--disk %s is not writable: %w", dir, err)
	}
	return checkReachable(ctx, dir)
}

func checkReachable(ctx context.Context, path string) error {
	if _, err := command(ctx, "setpriv", "--reuid", serviceuser.Name, "--regid", serviceuser.Name, "--init-groups", "sh", "-c", `cd -- "$0"`, filepath.Dir(path)); err != nil {
		return fmt.Errorf("the user %s needs search permission on the directories above %s: %w", serviceuser.Name, path, err)
	}
	return nil
}

// checkEmpty accepts what mkfs and an interrupted join leave.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != "lost+found" && e.Name() != datadir.LockFile && !member.IsJoinLeftover(e.Name()) {
			return fault.Foreign.Errorf("%s is not empty: it has %q; setup deletes nothing, so give it an empty directory", dir, e.Name())
		}
	}
	return err
}

// sharedDisk only warns if it cannot tell, as in a container without sysfs.
func (p *Plan) sharedDisk(a, b string) (string, error) {
	shared, err := mountpoint.SharedDisk(min(a, b), max(a, b))
	if errors.Is(err, mountpoint.ErrNoSysfs) {
		p.warn(err.Error())
		return "", nil
	}
	return shared, err
}

// checkNewDisk checks the file system of an OSD that has yet to join. others are the disks that stay beside it.
func (p *Plan) checkNewDisk(d disk, others []disk, forced bool) error {
	var fs unix.Statfs_t
	if err := cmp.Or(checkEmpty(d.dir), unix.Statfs(d.dir, &fs)); err != nil {
		return err
	}
	if db := p.host.settings.Get(d.table(), "db-dir"); db != "" {
		if err := checkEmpty(db); err != nil {
			return fmt.Errorf("db-dir of [%s]: %w", d.table(), err)
		}
	}
	if free := fs.Bavail * uint64(fs.Bsize); free < minFree {
		return fmt.Errorf("--disk %s has %s free, and needs at least 1 GiB", d.dir, humanize.IBytes(free))
	}
	for _, other := range others {
		if other == d {
			continue
		}
		if device(other.dir) == device(d.dir) && !forced {
			return fault.Usage.Errorf("%s and %s are on the same file system, so they would fail together; mount the disk or, for a trial, add --force", d.dir, other.dir)
		}
		if shared, _ := p.sharedDisk(d.dir, other.dir); shared != "" { // the other disk may be dead
			p.warn(min(d.dir, other.dir) + " and " + max(d.dir, other.dir) + " are both on " + shared + ", so they would fail together")
		}
	}
	points, err := mountpoint.Configured()
	switch {
	case device(d.dir) == device("/"):
		p.warn(d.dir + " is on the root file system; if it has a disk of its own, mount that first")
	case fs.Type == unix.TMPFS_MAGIC && !forced:
		return fault.Usage.Errorf("%s is in memory (tmpfs), so a reboot would lose its mail; for a trial, add --force", d.dir)
	case !slices.ContainsFunc(points, func(point string) bool { return point != "/" && mountpoint.Within(d.dir, point) }):
		p.warn("the file system of " + d.dir + " is not in /etc/fstab; make sure that it is mounted at boot")
	}
	return err
}
