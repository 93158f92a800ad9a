package crash

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/objstore/seal"
	"pillarbox/test/harness"
)

func TestOnlySuccessfulReloadEnablesEncryption(t *testing.T) {
	bothModes(t, "", func(t *testing.T, s *service) {
		keys, port := t.TempDir()+"/keys", harness.FreePort(t)
		harness.Run(t, "key", "create", "--key-file", keys)
		encrypt := fmt.Sprintf("key-file = %q\nencrypt = true\n", keys)

		occupy(t, port) // fails the new worker after the old one has exited
		s.configure(encrypt + fmt.Sprintf("metrics = %q", port))
		if out, err := s.reloader()(); err == nil || !strings.Contains(out, "address already in use") {
			t.Fatalf("reload with a port in use: %v: %s", err, out)
		}
		if _, err := unix.Getxattr(s.mount, seal.PolicyAttr, nil); !errors.Is(err, unix.ENODATA) {
			t.Errorf("the encryption policy after a failed reload: %v, want ENODATA", err)
		}
		check(t, os.Mkdir(s.mount+"/example.org/plain", 0o755))

		s.configure(encrypt)
		s.mustReload(s.reloader())
		_, err := unix.Getxattr(s.mount, seal.PolicyAttr, nil)
		check(t, errors.Join(err, os.Mkdir(s.mount+"/example.org/encrypted", 0o755)))
		_, err = unix.Getxattr(s.mount+"/example.org/encrypted", seal.KeyAttr, nil)
		check(t, err)
		s.finish()
	})
}
