package watch

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestScannerFollowsWatches(t *testing.T) {
	dir := t.TempDir()
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		t.Fatal(err)
	}
	scanner, ino := NewScanner(st.Dev), objstore.Ino(st.Ino)
	visible := must(os.Readlink("/proc/self/ns/pid")) == initialNamespace
	if complete := scanner.Scan().Complete; complete && !visible {
		t.Fatal("a scan in a PID namespace is complete")
	} else if !complete {
		t.Skip("needs root in the host's PID namespace")
	}
	expect := func(s *Scanner, when string, want bool) {
		t.Helper()
		if got := slices.Contains(s.ScanTwice().Inodes[ino.Volume()], ino); got != want {
			t.Errorf("%s: watched is %v", when, got)
		}
	}
	inotify := os.NewFile(uintptr(must(unix.InotifyInit1(unix.IN_CLOEXEC))), "inotify")
	expect(scanner, "before the watch", false)
	must(unix.InotifyAddWatch(int(inotify.Fd()), dir, unix.IN_CREATE))
	expect(scanner, "with the watch", true)
	expect(NewScanner(st.Dev+1), "on another device", false)

	sleeper := exec.Command("sleep", "600")
	sleeper.ExtraFiles = []*os.File{inotify}
	must(0, sleeper.Start())
	must(0, inotify.Close())
	expect(scanner, "in a sleeping process", true)
	must(0, sleeper.Process.Kill())
	_ = sleeper.Wait() // reports the signal
	expect(scanner, "after its exit", false)
}

func TestMalformedWatch(t *testing.T) {
	if _, err := appendWatches(nil, []byte("pos:\t0\ninotify wd:1 sdev:2a mask:100\n"), 0x2a); err == nil {
		t.Error("a watch without an inode was accepted")
	}
}

// BenchmarkScan scans 100,000 descriptors in 100 sleeping processes.
func BenchmarkScan(b *testing.B) {
	null := must(os.Open(os.DevNull))
	for range 100 {
		sleeper := exec.Command("sleep", "600")
		sleeper.ExtraFiles = slices.Repeat([]*os.File{null}, 1000)
		must(0, sleeper.Start())
		b.Cleanup(func() { _, _ = sleeper.Process.Kill(), sleeper.Wait() })
	}
	warm := NewScanner(0)
	warm.Scan()
	for name, scanner := range map[string]func() *Scanner{
		"first": func() *Scanner { return NewScanner(0) },
		"later": func() *Scanner { return warm },
	} {
		b.Run(name, func(b *testing.B) {
			var seconds float64
			for b.Loop() {
				seconds += scanner().Scan().CPUTime.Seconds()
			}
			b.ReportMetric(1000*seconds/float64(b.N), "cpu-ms/op")
		})
	}
}
