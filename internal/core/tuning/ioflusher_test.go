package tuning

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const childEnv = "PILLARBOX_TEST_THREADS"

// The child sets no_new_privs, which is inherited like IO_FLUSHER and needs no capability.
func init() {
	if os.Getenv(childEnv) == "" {
		return
	}
	err := setOnAllThreads(unix.PR_SET_NO_NEW_PRIVS)
	var signal int32
	_, _, _ = unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0)
	fmt.Printf("error %v, signal %d, marker %q, arguments %q\n", err, signal, os.Getenv(restartedEnv), os.Args[1:])
	for {
		_ = unix.Pause() // until the test kills it
	}
}

func TestSetOnAllThreads(t *testing.T) {
	program := filepath.Join(t.TempDir(), "daemon")
	exe, err := os.Executable()
	if err == nil {
		err = os.Symlink(exe, program)
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "one", "two words")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	p := harness.Daemon(t, cmd)
	p.Await("the child reports", func() bool { return strings.HasSuffix(p.Log(), "\n") })
	if want := `error <nil>, signal 9, marker "", arguments ["one" "two words"]` + "\n"; p.Log() != want {
		t.Errorf("got %s, want %s", p.Log(), want)
	}
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.Pid()))
	if len(threads) < 2 {
		t.Fatalf("threads: %q, %v", threads, err)
	}
	for _, name := range threads {
		if status, err := os.ReadFile(name); !strings.Contains(string(status), "NoNewPrivs:\t1") {
			t.Errorf("%s lacks the attribute (%v)", name, err)
		}
	}
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", p.Pid())); string(name) != "daemon\n" {
		t.Errorf("the process is named %q (%v)", name, err)
	}
}
