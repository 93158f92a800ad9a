package harness

import (
	_ "embed" // for clockSource
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

//go:embed testdata/clock.c
var clockSource string

// shiftAt is where the replacement vDSO's file holds the shift.
const shiftAt = 1 << 16

// Clock is a wrong wall clock for pillarbox processes. Their monotonic clocks and the
// kernel's file times stay correct.
type Clock struct {
	// Env is the complete environment of a process that uses the clock, for exec.Cmd.Env.
	Env []string

	t    testing.TB
	vdso string
}

// ShiftedClock returns a clock that is ahead by shift, or behind if shift is negative.
// It needs a C compiler, x86-64 and a dynamically linked program.
func ShiftedClock(t testing.TB, shift time.Duration) *Clock {
	t.Helper()
	dir := t.TempDir()
	preload, vdso, versions := filepath.Join(dir, "preload.so"), filepath.Join(dir, "vdso.so"), filepath.Join(dir, "versions")
	if err := os.WriteFile(versions, []byte("LINUX_2.6 { global: __vdso_clock_gettime; };\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"-o", preload},
		{"-o", vdso, "-DVDSO", "-nostdlib", "-fno-stack-protector", "-Wl,--hash-style=both,--version-script=" + versions},
	} {
		cc := exec.Command("cc", append(args, "-O1", "-shared", "-fPIC", fmt.Sprint("-DSHIFT_AT=", shiftAt), "-xc", "-")...)
		cc.Stdin = strings.NewReader(clockSource)
		if out, err := cc.CombinedOutput(); err != nil {
			t.Fatalf("build the shifted clock: %v\n%s", err, out)
		}
	}
	c := &Clock{Env: append(os.Environ(), "LD_PRELOAD="+preload, "SHIFTED_VDSO="+vdso), t: t, vdso: vdso}
	c.Set(shift)
	return c
}

// Set changes the shift. The clock of a running process jumps.
func (c *Clock) Set(shift time.Duration) {
	c.t.Helper()
	f, err := os.OpenFile(c.vdso, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(shift)), shiftAt)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		c.t.Fatalf("set the shifted clock: %v", err)
	}
}

// ShiftDaemons gives all processes that start later a clock that the test can advance.
func ShiftDaemons(t testing.TB) *Clock {
	Binary(t) // the compiler needs no shifted clock
	clock := ShiftedClock(t, 0)
	for _, setting := range clock.Env[len(os.Environ()):] {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, value)
	}
	return clock
}
