//go:build scale

package disks

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"pillarbox/test/harness"
)

// cost is the work of some disks in a period.
type cost struct {
	Counts
	seconds float64
	busy    float64 // share of the machine's CPU time, including other jobs
}

func (c cost) String() string {
	return fmt.Sprintf("[%d seeks, %d flushes, %.1f MB read, %.1f MB written, CPUs %.0f%% busy]",
		c.Seeks, c.Flushes, mb(c.Read), mb(c.Written), 100*c.busy)
}

// diskSeconds returns how long the work occupies one hard disk.
func (c cost) diskSeconds() float64 {
	waits := time.Duration(c.Seeks)*hardDisk.Seek + time.Duration(c.Flushes)*hardDisk.Flush
	return waits.Seconds() + float64(c.Read+c.Written)/float64(hardDisk.Rate)
}

// rate returns MB/s.
func (c cost) rate(bytes int64) float64 { return mb(bytes) / c.seconds }

func mb(bytes int64) float64 { return float64(bytes) / 1e6 }

func measure(t *testing.T, work func(), disks ...*Disk) (c cost) {
	add := func(sign int64) {
		for _, d := range disks {
			n := d.Counts()
			c.Counts = Counts{c.Seeks + sign*n.Seeks, c.Flushes + sign*n.Flushes, c.Read + sign*n.Read, c.Written + sign*n.Written}
		}
	}
	add(-1)
	idle, start := idleSeconds(t), time.Now()
	work()
	c.seconds = time.Since(start).Seconds()
	c.busy = max(0, 1-(idleSeconds(t)-idle)/c.seconds)
	add(1)
	return c
}

// idleSeconds returns the idle time of the average CPU.
func idleSeconds(t *testing.T) float64 {
	proc, err := procfs.NewDefaultFS()
	check(t, err)
	st, err := proc.Stat()
	check(t, err)
	return (st.CPUTotal.Idle + st.CPUTotal.Iowait) / float64(len(st.CPU))
}

// sequentialRates returns the MB/s of one large file on ext4.
func sequentialRates(t *testing.T, timing Timing) (write, read float64) {
	d, size := New(t), max(timing.Rate/2, stripedSize)
	path, data := filepath.Join(d.Dir, "file"), harness.Incompressible(0, int(size))
	d.SetTiming(timing)
	write = measure(t, func() { check(t, writeSynced(path, data)) }).rate(size)
	d.Evict()
	return write, measure(t, func() { readBack(t, path, data) }).rate(size)
}

// outcome is the cost of a job that had the time limit.
type outcome struct {
	cost
	ended bool
}

// measureJob calls start and waits for done.
func measureJob(t *testing.T, start func(), done func() bool, disks ...*Disk) (o outcome) {
	o.cost = measure(t, func() { start(); o.ended = within(*limit, done) }, disks...)
	return o
}

func (o outcome) duration() string {
	if !o.ended {
		return fmt.Sprintf("DID NOT END in %.0f s", o.seconds)
	}
	return fmt.Sprintf("%.1f s", o.seconds)
}

// progress describes a job that has processed a share of the mail.
func (o outcome) progress(m mail, share, sequential float64) string {
	if o.ended {
		share = 1
	}
	rate := share * o.rate(m.bytes())
	return fmt.Sprintf("%s, %.1f%% of %.0f MB of mail, %.2f MB/s, %.3f of the sequential rate (%.0f MB/s)",
		o.duration(), 100*share, mb(m.bytes()), rate, rate/sequential, sequential)
}

func cpuSeconds(t *testing.T, processes ...*harness.Process) (sum float64) {
	for _, p := range processes {
		proc, err := procfs.NewProc(p.Pid())
		check(t, err)
		st, err := proc.Stat()
		check(t, err)
		sum += st.CPUTime()
	}
	return sum
}
