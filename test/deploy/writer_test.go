package deploy

import (
	"path/filepath"
	"strings"

	"pillarbox/test/harness"
)

// writer keeps a file open and locked in each of eight accounts, and appends to them until its standard input ends.
const writer = `import fcntl, os, select, sys
files = []
for n in range(8):
    os.makedirs(f"/mail/domain{n}/user", exist_ok=True)
    files.append(os.open(f"/mail/domain{n}/user/log", os.O_CREAT | os.O_RDWR))
    fcntl.flock(files[-1], fcntl.LOCK_EX)
print("writing", flush=True)
written, last = b"", False
while not last:
    last = bool(select.select([sys.stdin], [], [], 0.5)[0])
    line = b"%d\n" % len(written)
    for fd in files:
        os.write(fd, line)
        os.fsync(fd)
    written += line
for fd in files:
    assert os.pread(fd, len(written) + 1, 0) == written
    os.close(fd)
`

// startWriter starts the writer on a mail host. The returned function fails the test if it met an error.
func (h *host) startWriter() (finish func()) {
	h.write("/root/writer.py", writer)
	cmd := h.command("exec python3 /root/writer.py")
	stdin, err := cmd.StdinPipe()
	must(h.t, err)
	p := harness.Spawn(h.t, cmd, filepath.Join(h.t.TempDir(), "log"))
	h.t.Cleanup(func() { _ = stdin.Close() }) // finish may have closed it
	p.Await("the writer starts", func() bool { return strings.Contains(p.Log(), "writing") })
	return func() {
		h.t.Helper()
		_ = stdin.Close() // already closed if the writer has failed
		if err := p.Wait(); err != nil {
			h.t.Fatalf("the writer failed: %v\n%s", err, p.Log())
		}
	}
}
