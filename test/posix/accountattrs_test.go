package posix

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// accountSteps are shell commands, or a kind of rename with two paths. Some of them fail.
var accountSteps = []string{
	"mkdir a b",
	"mkdir a/alice a/bob a/empty",
	"mkdir a/alice/Maildir a/bob/Maildir",
	"chown 5000:5001 a/alice",
	"chown 5000:5001 a/alice",
	"chmod 3750 a/alice",
	"mkdir a/alice/sieve && touch a/alice/file",
	"chgrp 5002 a/alice",
	"touch -m -d 2001-01-01 a/alice",
	"touch a/bob",
	"chgrp 5003 b && chmod 3777 b",
	"umask 027 && setpriv --reuid 5000 --regid 5000 --clear-groups mkdir b/carol",
	"setpriv --reuid 5001 --regid 5001 --clear-groups mv b/carol b/taken",
	"mkdir b/carol",
	"rename a/alice a/alice",
	"rename a/alice a/anne",
	"rename a/anne b/anne",
	"rename b/anne a/bob",
	"noreplace b/anne a/empty",
	"rename b/anne a/empty",
	"noreplace a/empty a/alice",
	"exchange a/alice a/bob",
	"exchange a/alice b/carol",
	"exchange a/alice a/missing",
	"ln -s elsewhere b/link",
	"rename a/bob b/link",
	"exchange b/link a/bob",
	"rename b/link top",
	"exchange top b",
	"rename a top/domain",
	"chown -R 5000:5000 .",
	"rmdir b",
	"rmdir top/domain/alice",
	"rm -r b/*",
	"rm -r b top",
}

func runAccountStep(root, step string) error {
	words := strings.Fields(step)
	if flags, ok := map[string]uint{"rename": 0, "noreplace": unix.RENAME_NOREPLACE, "exchange": unix.RENAME_EXCHANGE}[words[0]]; ok {
		return unix.Renameat2(unix.AT_FDCWD, filepath.Join(root, words[1]), unix.AT_FDCWD, filepath.Join(root, words[2]), flags)
	}
	cmd := exec.Command("sh", "-c", step)
	cmd.Dir = root
	return cmd.Run()
}

// treeObserver remembers the attributes of a tree by inode number.
type treeObserver struct {
	root string
	last map[uint64]unix.Stat_t
}

// describe lists the attributes, and which times have changed since the last call.
// It omits directory sizes and atimes, which depend on the filesystem and its options.
func (o *treeObserver) describe(t *testing.T) (text string) {
	now := map[uint64]unix.Stat_t{}
	must(t, filepath.WalkDir(o.root, func(path string, d fs.DirEntry, err error) error {
		must(t, err)
		st := lstat(t, path)
		old, known := o.last[st.Ino]
		now[st.Ino] = st
		text += fmt.Sprintf("\n.%s mode=%o owner=%d:%d nlink=%d new=%t mtime=%t ctime=%t",
			path[len(o.root):], st.Mode, st.Uid, st.Gid, st.Nlink, !known, st.Mtim != old.Mtim, ns(st.Ctim) > ns(old.Ctim))
		if d.IsDir() && path != o.root {
			want(t, ".. of "+path, harness.DotDot(t, path), lstat(t, filepath.Dir(path)).Ino)
		}
		return nil
	}))
	o.last = now
	return text
}

// TestAccountAttributes compares accounts and their parents with directories of the local disk.
func TestAccountAttributes(t *testing.T) {
	t.Run("SingleNode", func(t *testing.T) { compareAccounts(t, harness.Start(t, harness.Options{}).Mount) })
	t.Run("TwoHosts", func(t *testing.T) {
		harness.Long(t) // each rename waits for the other host's cached names
		cluster := harness.StartCluster(t)
		mount := func(host string) string {
			conf := filepath.Join(t.TempDir(), "conf")
			cluster.Join(host, conf)
			return harness.Start(t, harness.Options{Conf: conf}).Mount
		}
		compareAccounts(t, mount("mx1"), mount("mx2"))
	})
}

// compareAccounts runs the steps on the mounts in turn, and examines every mount after each.
func compareAccounts(t *testing.T, mounts ...string) {
	local, clock := treeObserver{root: t.TempDir()}, t.TempDir()
	must(t, os.Chmod(local.root, 0o755))
	localTime := func() int64 {
		must(t, os.Chmod(clock, 0o700))
		return ns(lstat(t, clock).Ctim)
	}
	var hosts []*treeObserver
	for _, mount := range mounts {
		hosts = append(hosts, &treeObserver{root: mount})
	}
	for i, step := range accountSteps {
		before := localTime()
		harness.Eventually(t, "the local disk's clock advances", func() bool { return localTime() > before })
		want(t, step, fmt.Sprint(runAccountStep(mounts[i%len(mounts)], step)), fmt.Sprint(runAccountStep(local.root, step)))
		expected := local.describe(t)
		for n, host := range hosts {
			want(t, fmt.Sprintf("host %d after %q", n+1, step), host.describe(t), expected)
		}
	}
}
