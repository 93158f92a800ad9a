//go:build scale

package disks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/test/harness"
)

const (
	stripedSize  = 16 << 20
	stripedFiles = 6
)

// benchStriping moves one large file at a time, on disks so slow that the CPUs are no limit.
func benchStriping(t *testing.T, osds int) {
	timing := hardDisk
	timing.Rate = 10e6
	ext4Write, ext4Read := sequentialRates(t, timing)
	c, disks := emptyCluster(t, osds)
	host := c.mount()
	dir := filepath.Join(host.Mount, "example.org", "user")
	check(t, os.MkdirAll(dir, 0o700))
	var files [stripedFiles][]byte
	for i := range files {
		files[i] = harness.Incompressible(byte(i), stripedSize)
	}
	row := func(name string, ext4 float64, move func(path string, data []byte)) {
		setTiming(disks, timing)
		defer setTiming(disks, Timing{})
		spent := measure(t, func() {
			for i, data := range files {
				move(filepath.Join(dir, fmt.Sprint(i)), data)
			}
		}, disks...)
		rate := spent.rate(stripedFiles * stripedSize)
		report("%s: %.1f MB/s, %.2f times ext4 on one disk (%.1f MB/s) %v", name, rate, rate/ext4, ext4, spent)
	}
	row("write and fsync", ext4Write, func(path string, data []byte) { check(t, writeSynced(path, data)) })
	host.Term()
	host.Restart()
	for _, d := range disks {
		execute(t, "sync", "--file-system", d.Dir)
		d.Evict()
	}
	row("cold read", ext4Read, func(path string, data []byte) { readBack(t, path, data) })
}
