//go:build fio

package image

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"pillarbox/test/harness"
)

var (
	seconds = flag.Int("seconds", 2, "length of one fio job")
	rounds  = flag.Int("rounds", 3, "alternating passes over the devices")
)

const benchSize = 256 * mib

// rate runs one fio job, and returns its requests per second.
func rate(t *testing.T, d *device, job ...string) float64 {
	t.Helper()
	out, err := exec.Command("fio", append([]string{"--name=job", "--filename=" + d.path, "--direct=1", "--ioengine=libaio",
		"--refill_buffers", "--randrepeat=0", "--output-format=json"}, job...)...).Output()
	var report struct {
		Jobs []struct{ Read, Write struct{ IOPS float64 } }
	}
	if err != nil || json.Unmarshal(out, &report) != nil || len(report.Jobs) != 1 {
		t.Fatalf("fio %v: %v\n%s", job, err, out)
	}
	return report.Jobs[0].Read.IOPS + report.Jobs[0].Write.IOPS
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// TestBench prints the table of docs/reference/performance.md.
func TestBench(t *testing.T) {
	local := filepath.Join(t.TempDir(), "local")
	must(t, os.WriteFile(local, nil, 0o600))
	must(t, os.Truncate(local, benchSize))
	devices := []*device{own(t, run(t, "losetup", "--find", "--show", "--direct-io=on", local), func() {})}
	for _, h := range []host{startHost(t, harness.Options{}), joinHost(t, harness.StartCluster(t), "a")} {
		h.create("disk", fmt.Sprint(benchSize))
		devices = append(devices, h.attach("disk"))
	}
	for _, d := range devices { // so that reads meet no holes
		rate(t, d, "--rw=write", "--bs=1M", "--end_fsync=1")
	}
	table := "| Workload | Local disk | Single-node store | Ratio | Cluster, 3 replicas | Ratio |\n|---|--:|--:|--:|--:|--:|\n"
	for _, w := range []struct {
		name string
		job  []string
	}{
		{"Sequential write, MiB/s", []string{"--rw=write", "--bs=1M", "--iodepth=4", "--fsync=64"}},
		{"Sequential read, MiB/s", []string{"--rw=read", "--bs=1M", "--iodepth=4"}},
		{"Random 4 KiB reads per second", []string{"--rw=randread", "--bs=4k", "--iodepth=16"}},
		{"Random 4 KiB writes per second, flush every 32", []string{"--rw=randwrite", "--bs=4k", "--iodepth=16", "--fsync=32"}},
		{"Random 4 KiB writes per second, flush after each", []string{"--rw=randwrite", "--bs=4k", "--ioengine=psync", "--fsync=1"}},
	} {
		rates, ratios := make([][]float64, len(devices)), make([][]float64, len(devices))
		for round := range *rounds {
			for i, d := range devices {
				rates[i] = append(rates[i], rate(t, d, append(w.job, "--time_based", fmt.Sprint("--runtime=", *seconds), "--end_fsync=1")...))
				ratios[i] = append(ratios[i], rates[i][round]/rates[0][round])
			}
		}
		table += fmt.Sprintf("| %s | %.0f | %.0f | %.2g | %.0f | %.2g |\n", w.name,
			median(rates[0]), median(rates[1]), median(ratios[1]), median(rates[2]), median(ratios[2]))
	}
	t.Log("\n" + table)
}
