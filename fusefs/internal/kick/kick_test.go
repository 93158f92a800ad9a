package kick

import (
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"testing"
	"time"

	"pillarbox/objstore"
)

// family names a shell and its child. The child prints its ID, and waits for the end of its input.
const family = `printf %s "$0" >/proc/$$/comm; sh -c 'printf %s "$0" >/proc/$$/comm; echo $$; read x; exit 0' "$1"; exit $?`

func TestKick(t *testing.T) {
	const killed, terminated = 128 + 9, 128 + 15
	for _, c := range []struct {
		parent, child string
		barred        bool
		exit          int
	}{
		{"dovecot", "lmtp", true, terminated},
		{"dovecot", "imap", true, killed},
		{"exim4", "dovecot-lda", true, 0},
		{"master", "virtual", false, 0},
	} {
		before := time.Now().Add(-time.Minute)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", family, c.parent, c.child)
		in, errIn := cmd.StdinPipe()
		out, errOut := cmd.StdoutPipe()
		if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		var pid uint32
		if _, err := fmt.Fscan(out, &pid); err != nil {
			t.Fatal(err)
		}
		if IsDovecotSince(pid, before) != c.barred || IsDovecotSince(pid, time.Now()) {
			t.Errorf("%s has the wrong program or age", c.child)
		}
		var table Table
		if got := table.Kick(slog.New(slog.DiscardHandler), pid, 7); got != (c.exit == killed) {
			t.Errorf("%s is killed: %t", c.child, got)
		}
		if barred := table.kicked[user{pid, 7}] != nil; barred != c.barred {
			t.Errorf("%s is barred: %t", c.child, barred)
		}
		if err := table.Check(pid, 7); c.exit == 0 && errors.Is(err, objstore.Fenced) != c.barred {
			t.Errorf("%s gets %v", c.child, err)
		}
		if err := table.Check(pid, 8); err != nil {
			t.Errorf("in another account, %s gets %v", c.child, err)
		}
		if err := errors.Join(in.Close(), cmd.Wait()); cmd.ProcessState.ExitCode() != c.exit {
			t.Errorf("%s ends with %v, want status %d", c.child, err, c.exit)
		}
		if err := table.Check(pid, 7); err != nil {
			t.Errorf("the next process with the ID of %s gets %v", c.child, err)
		}
	}
}
