package mountpoint

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// SharedDisk names a device that holds both paths, such as "the disk sda", or returns "".
// It sees through partitions, the device mapper, software RAID, Btrfs subvolumes and ZFS datasets.
func SharedDisk(a, b string) (string, error) {
	first, err := disksOf(a)
	if err != nil {
		return "", err
	}
	second, err := disksOf(b)
	for _, disk := range first {
		if slices.Contains(second, disk) {
			return disk, nil
		}
	}
	return "", err
}

// disksOf names the disks below a path, and its file system.
func disksOf(path string) ([]string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	e, err := holding(path)
	if err != nil {
		return nil, err
	}
	device := st.Dev
	switch {
	case e.Type == "zfs":
		pool, _, _ := strings.Cut(e.Source, "/")
		return []string{"the ZFS pool " + pool}, nil
	case e.Type == "btrfs" && unix.Stat(e.Source, &st) == nil: // each subvolume has a device number of its own
		device = st.Rdev
	}
	number := fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device))
	return append(disksBelow("/sys/dev/block/"+number), "the file system "+number), nil
}

// disksBelow takes the sysfs directory of a block device. It returns nil if there is none.
func disksBelow(link string) (disks []string) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil {
		return nil
	}
	if _, err := os.Stat(dir + "/partition"); err == nil {
		dir = filepath.Dir(dir)
	}
	members, _ := os.ReadDir(dir + "/slaves") // a plain disk has none
	for _, member := range members {
		disks = append(disks, disksBelow(dir+"/slaves/"+member.Name())...)
	}
	if len(disks) == 0 {
		return []string{"the disk " + filepath.Base(dir)}
	}
	return disks
}
