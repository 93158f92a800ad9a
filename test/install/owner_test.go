package install

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pillarbox/mon/member"
	"pillarbox/mon/pki"
	"pillarbox/objstore/seal"
	"pillarbox/test/harness"
)

// Root rewrites these files when it rotates keys, renews a certificate or learns of another monitor.
func TestRootKeepsOwnerOfReplacedFiles(t *testing.T) {
	const owner = 5000
	dir := t.TempDir()
	keyFile := filepath.Join(dir, "mail.keys")
	harness.Run(t, "key", "create", "--key-file", keyFile)
	keys, err := seal.ReadKeys(keyFile)
	check(t, err)
	save := func() {
		check(t, seal.WriteKeys(keyFile, keys))
		check(t, (&pki.Credentials{}).Save(dir))
		check(t, member.Conf{}.Save(dir))
	}
	save()
	names := []string{"mail.keys", pki.CertFile, member.ConfFile}
	for _, name := range names {
		check(t, os.Chown(filepath.Join(dir, name), owner, owner))
	}
	save()
	for _, name := range names {
		var st syscall.Stat_t
		check(t, syscall.Stat(filepath.Join(dir, name), &st))
		if st.Uid != owner || st.Gid != owner || st.Mode&0o777 != 0o600 {
			t.Errorf("%s has owner %d:%d and mode %o", name, st.Uid, st.Gid, st.Mode)
		}
	}
}
