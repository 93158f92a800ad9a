package outside

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestBackupGuideOnBucket compares the examples for object storage with the real output, apart from the numbers.
func TestBackupGuideOnBucket(t *testing.T) {
	b := newLockedBucket(t)
	v := newVault(t, "s3", b.settings)
	page, err := os.ReadFile("../../docs/guides/backup.md")
	v.must(err)
	host, err := os.Hostname()
	v.must(err)
	numbers := regexp.MustCompile(`\d[\d.]*( (\wi)?B)?`)
	plain := func(text string) string {
		return strings.Join(strings.Fields(numbers.ReplaceAllString(text, "0")), " ")
	}
	shows := func(args ...string) {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.Command(harness.Binary(t), args...)
		cmd.Env, cmd.Stderr = append(os.Environ(), "TZ=UTC"), &stderr
		out, err := cmd.Output()
		if err != nil {
			out = []byte(stderr.String())
		}
		got := strings.NewReplacer(v.config, "/etc/pillarbox/vault.json", " "+host+" ", " s1 ").Replace(string(out))
		if got == "" || !strings.Contains(plain(string(page)), plain(got)) {
			t.Errorf("the guide lacks the output of %v:\n%s", args, got)
		}
	}
	shows(v.backupCommand("--retention", "30d", "--verify-budget", "20MiB")...)
	b.setRetention("COMPLIANCE", 30)
	shows(v.backupCommand("--retention", "30d")...)
	v.remove(v.objects(""))
	ls := v.reading("backup", "ls")
	shows(ls...)
	shows(append(ls, "--versions-at", v.namesVersions(ls...))...)
}
