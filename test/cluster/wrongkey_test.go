package cluster

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// keyFiles creates the store's key file and that of another store.
func keyFiles(t *testing.T) (right, wrong string) {
	dir := t.TempDir()
	right, wrong = dir+"/right", dir+"/wrong"
	harness.Run(t, "key", "create", "--key-file", right)
	harness.Run(t, "key", "create", "--key-file", wrong)
	return right, wrong
}

func refusesKeys(t *testing.T, args ...string) {
	t.Helper()
	p := harness.Spawn(t, exec.Command(harness.Binary(t), args...), t.TempDir()+"/log")
	if err := p.Wait(); err == nil || !strings.Contains(p.Log(), "is not the key file of this store") {
		t.Errorf("pillarbox %s: %v\n%s", args[0], err, p.Log())
	}
}

func writeAccount(t *testing.T, dir string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/mail", []byte("body"), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// TestWrongKeyFile enables encryption in a cluster that already holds mail.
func TestWrongKeyFile(t *testing.T) {
	c := harness.StartCluster(t)
	right, wrong := keyFiles(t)
	early := harness.Start(t, harness.Options{Conf: c.Conf, Args: []string{"-o", "key-file=" + wrong}})
	writeAccount(t, early.Mount+"/plain.test/carol")
	succeeds(t, os.Mkdir(early.Mount+"/example.org", 0o755))
	good := harness.Start(t, harness.Options{Conf: c.Conf, Args: []string{"-o", "key-file=" + right}})
	harness.Run(t, "key", "encrypt", "--skip-client", "admin", good.Mount+"/example.org") // it would refuse because of the early mount

	if err := os.Mkdir(early.Mount+"/example.org/alice", 0o700); !errors.Is(err, unix.EAGAIN) {
		t.Errorf("mkdir on a running mount with the wrong key file: %v, want EAGAIN", err)
	}
	refusesKeys(t, "up", "--conf", c.Conf, "--key-file", wrong, t.TempDir())
	writeAccount(t, good.Mount+"/example.org/alice")
	refusesKeys(t, "s3", "--conf", c.Conf, "--key-file", wrong, "--addr", harness.FreePort(t))
	harness.Run(t, "set", "shipped", "--conf", c.Conf)
	pool := t.TempDir() + "/pool.json"
	if err := os.WriteFile(pool, []byte(`{"type": "s3", "bucket": "unused"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	refusesKeys(t, "ship", "--conf", c.Conf, "--key-file", wrong, "--pool", "cloud="+pool, "--data", t.TempDir())

	// Installing the right file needs no restart.
	if err := os.Rename(right, wrong); err != nil {
		t.Fatal(err)
	}
	writeAccount(t, early.Mount+"/example.org/bob")
	if got, err := os.ReadFile(good.Mount + "/example.org/bob/mail"); string(got) != "body" {
		t.Errorf("read on the other host: %q, %v", got, err)
	}
}

// TestUpgradeWrongKeyFile repairs a store in which the first release accepted a wrong key file.
func TestUpgradeWrongKeyFile(t *testing.T) {
	harness.Long(t)
	right, wrong := keyFiles(t)
	data, point := t.TempDir()+"/data", t.TempDir()
	old := func(accounts string, flags ...string) {
		args := append(append([]string{"up", "--s3", "off", "--data", data}, flags...), point)
		p := harness.Daemon(t, exec.Command(harness.ReleasedBinary(t, "4c32eff"), args...))
		p.Await("the store serves", func() bool { return strings.Contains(p.Log(), "serving") })
		for name := range strings.FieldsSeq(accounts) {
			writeAccount(t, point+"/example.org/"+name)
		}
		if err := p.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	old("plain")
	old("stranded", "--encrypt", "--key-file", wrong)
	old("alice bob", "--key-file", right)

	refusesKeys(t, "up", "--data", data, "--key-file", wrong, point)
	n := harness.Start(t, harness.Options{Data: data, Mount: point, Args: []string{"--key-file", right}})
	if list := harness.Run(t, "key", "ls", "--key-file", right, point); !strings.Contains(list, "not in this file") {
		t.Errorf("key ls does not show the foreign key:\n%s", list)
	}
	foreign := strings.Fields(strings.Split(harness.Run(t, "key", "ls", "--key-file", wrong), "\n")[1])[0]
	harness.Run(t, "key", "import", "--key-file", right, wrong)
	harness.CheckKeyCopy(t, right, point)
	harness.Run(t, "key", "rewrap", "--key-file", right, point)
	harness.Run(t, "key", "forget", "--key-file", right, foreign, point)
	n.Term()
	n.Restart()
	for _, name := range []string{"plain", "stranded", "alice", "bob"} {
		if got, err := os.ReadFile(point + "/example.org/" + name + "/mail"); string(got) != "body" {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
