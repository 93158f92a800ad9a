//go:build guest

// The tag "guest" marks tests that reconfigure the kernel. Only test/kernels builds them.

package e2e

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// nfsCacheTime is the actimeo that Dovecot's manual recommends.
const nfsCacheTime = time.Minute

// nfsShare is a directory of the kernel's NFS server, mounted by two independent clients.
type nfsShare struct {
	export string // on the server's disk
	own    string // on the host that runs pillarbox
	other  string // on another mail host
}

// startNFS serves a directory until the test ends.
func startNFS(t *testing.T, version string) nfsShare {
	s := &site{base: newBase(t)}
	share := nfsShare{export: s.base + "/export", own: s.base + "/own", other: s.base + "/other"}
	mkdir(t, share.export, vmailID, 0o755)
	startNFSServer(t, s, "127.0.0.0/8", share.export)
	if version == "3" {
		for _, point := range []string{share.own, share.other} {
			mountNFS(t, s, "127.0.0.1", share.export, point, "vers=3,mountproto=tcp")
		}
	} else {
		// Mounts with one address or one ID would be one client, whose delegations the server does not recall.
		for i, point := range []string{share.own, share.other} {
			ok(t, "naming the client", os.WriteFile("/sys/module/nfs/parameters/nfs4_unique_id", fmt.Append(nil, "host", i), 0))
			mountNFS(t, s, fmt.Sprint("127.0.0.", i+1), "/", point, "vers="+version+",clientaddr=127.0.0.1")
		}
		if clients, err := os.ReadDir("/proc/fs/nfsd/clients"); len(clients) != 2 {
			t.Fatalf("the NFS server has %d clients (%v), want 2", len(clients), err)
		}
	}
	share.wantSeparateCaches(t)
	return share
}

func startNFSServer(t *testing.T, s *site, clients, export string) {
	for _, dir := range []string{"/var/lib/nfs/sm", "/var/lib/nfs/sm.bak", "/run/rpcbind"} {
		mkdir(t, dir, 0, 0o755)
	}
	write(t, "/var/lib/nfs/etab", "", 0o644)
	write(t, "/var/lib/nfs/rmtab", "", 0o644)
	mountUntilEnd(t, s, "nfsd", "/proc/fs/nfsd", "nfsd", "rw")
	start(t, s, "rpcbind", nil, "rpcbind", "-f")
	s.awaitServer(t, 111)
	statd, mountd := freePort(t), freePort(t)
	start(t, s, "statd", nil, "rpc.statd", "--foreground", "--no-notify", "--port", fmt.Sprint(statd))
	s.mustRun(t, "exportfs", "-i", "-o", "rw,sync,no_root_squash,no_subtree_check,fsid=0", clients+":"+export)
	t.Cleanup(func() { s.mustRun(t, "exportfs", "-ua") })
	start(t, s, "mountd", nil, "rpc.mountd", "--foreground", "--port", fmt.Sprint(mountd))
	s.awaitServer(t, statd)
	s.awaitServer(t, mountd)
	const grace = 10 * time.Second // the minimum; the server grants no lock until it ends
	s.mustRun(t, "rpc.nfsd", "--grace-time", fmt.Sprint(grace.Seconds()), "4")
	t.Cleanup(func() { s.mustRun(t, "rpc.nfsd", "0") })
	time.Sleep(grace)
}

func mountNFS(t *testing.T, s *site, server, path, point, options string) {
	mkdir(t, point, 0, 0o755)
	mountUntilEnd(t, s, server+":"+path, point, "nfs",
		fmt.Sprintf("%s,addr=%s,proto=tcp,nosharecache,nordirplus,actimeo=%v", options, server, nfsCacheTime.Seconds()))
}

func mountUntilEnd(t *testing.T, s *site, source, point, fsType, options string) {
	s.mustRun(t, "mount", "-t", fsType, "-o", options, source, point)
	t.Cleanup(func() {
		harness.Eventually(t, "unmounting "+point, func() bool { return syscall.Unmount(point, 0) == nil })
	})
}

// mustRun runs a command as root in the site's network namespace.
func (s *site) mustRun(t *testing.T, argv ...string) {
	t.Helper()
	if s.net != nil {
		argv = s.net.Command(argv...).Args
	}
	must(t, 0, argv...)
}

// wantSeparateCaches checks that one client misses a change of the other, without which the tests prove nothing.
func (s nfsShare) wantSeparateCaches(t *testing.T) {
	size := func() int64 {
		info, err := os.Stat(s.own + "/probe")
		ok(t, "stat", err)
		return info.Size()
	}
	write(t, s.other+"/probe", "short", 0o600)
	before := size()
	write(t, s.other+"/probe", "much longer", 0o600)
	if size() != before {
		t.Fatal("the NFS client does not cache attributes")
	}
	ok(t, "removing the probe", os.Remove(s.own+"/probe"))
}
