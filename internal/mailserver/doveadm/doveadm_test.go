package doveadm

import (
	"context"
	"io"
	"os"
	"testing"
)

// The mock cancels the call by its first output. It fails unless it has a process group that Ctrl-C would not reach.
func TestInterruptedCommandFinishes(t *testing.T) {
	dir := t.TempDir()
	const mock = `#!/bin/sh
		echo started; sleep 0.1
		read -r _ _ _ _ group _ </proc/$$/stat
		[ "$group" = $$ ] && : >"$0.finished"`
	if err := os.WriteFile(dir+"/doveadm", []byte(mock), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := (Runner{}).run(ctx, cancelling(cancel), "json", "force-resync"); err == nil {
		t.Error("the interrupted call has succeeded")
	}
	if _, err := os.Stat(dir + "/doveadm.finished"); err != nil {
		t.Errorf("doveadm could not finish: %v", err)
	}
}

type cancelling context.CancelFunc

func (c cancelling) Write(p []byte) (int, error) {
	c()
	return io.Discard.Write(p)
}
