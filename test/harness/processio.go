package harness

import (
	"fmt"
	"os"
	"time"
)

// IOCounts are the bytes that a process has read and written, in files and sockets alike.
type IOCounts struct{ Read, Written int64 }

// IO returns the counts of a running process.
func (p *Process) IO() (n IOCounts) {
	p.t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.Pid()))
	if err == nil {
		_, err = fmt.Sscanf(string(b), "rchar: %d\nwchar: %d", &n.Read, &n.Written)
	}
	if err != nil {
		p.t.Fatalf("read the I/O counts of %s: %v\n%s", p, err, p.Log())
	}
	return n
}

// FreezeWhen freezes the process soon after reached returns true. The process runs only in
// short steps until then, so that it cannot get far while the test waits for a CPU.
func (p *Process) FreezeWhen(what string, reached func() bool) {
	p.t.Helper()
	deadline := time.Now().Add(Timeout)
	for p.Freeze(); !reached(); p.Freeze() {
		if time.Now().After(deadline) {
			p.t.Fatalf("timed out after %v: %s", Timeout, what)
		}
		p.Thaw()
		time.Sleep(5 * time.Millisecond)
	}
}
