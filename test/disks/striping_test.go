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

// benchStriping moves one large file at a time with dd, on disks so slow that they are the main limit.
func benchStriping(t *testing.T, osds int) {
	timing := hardDisk
	timing.Rate = 10e6
	ext4Write, ext4Read := sequentialRates(t, timing)
	c, disks := emptyCluster(t, osds)
	c.balance()
	host := c.mount()
	dir := filepath.Join(host.Mount, "example.org", "user")
	check(t, os.MkdirAll(dir, 0o700))
	data, source := harness.Incompressible(0, stripedSize), filepath.Join(t.TempDir(), "source")
	check(t, os.WriteFile(source, data, 0o600))
	var files [stripedFiles]string
	for i := range files {
		files[i] = filepath.Join(dir, fmt.Sprint(i))
	}
	row := func(name string, ext4 float64, move func(path string)) {
		setTiming(disks, timing)
		defer setTiming(disks, Timing{})
		var each []float64
		spent := measure(t, func() {
			for _, path := range files {
				each = append(each, measure(t, func() { move(path) }).rate(stripedSize))
			}
		}, disks...)
		rate := spent.rate(stripedFiles * stripedSize)
		report("%s: %.1f MB/s, by file %.0f, %.2f times ext4 on one disk (%.1f MB/s) %v", name, rate, each, rate/ext4, ext4, spent)
	}
	row("write and fsync", ext4Write, func(path string) { execute(t, "dd", "if="+source, "of="+path, "bs=1M", "conv=fsync") })
	host.Term()
	host.Restart()
	for _, d := range disks {
		execute(t, "sync", "--file-system", d.Dir)
		d.Evict()
	}
	row("cold read", ext4Read, func(path string) { execute(t, "dd", "if="+path, "of=/dev/null", "bs=1M") })
	for _, path := range files {
		readBack(t, path, data)
	}
}
