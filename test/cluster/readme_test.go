package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestReadme runs the commands for one machine in CONTRIBUTING.md as they stand there,
// all at once, as who pastes them does: each must wait for what the one before began.
func TestReadme(t *testing.T) {
	c := bareCluster(t)
	readme, err := os.ReadFile("../../CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(readme), "\n## One machine, step by step\n")
	if !found {
		t.Fatal("CONTRIBUTING.md has no steps for one machine")
	}
	var script strings.Builder
	for _, line := range strings.Split(section, "\n") {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			script.WriteString(command + "\n")
		} else if script.Len() > 0 {
			break
		}
	}
	script.WriteString(`
		mkdir /mail/example.org && echo hello > /mail/example.org/letter
		pillarbox umount /mail && pillarbox mount --conf /srv/mx1 /mail
		cat /mail/example.org/letter && pillarbox umount /mail && echo "all is well"`)
	for _, dir := range []string{"bin", "srv", "mail"} {
		if err := os.Mkdir(c.path(dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run := strings.NewReplacer("bin/pillarbox", c.bin, "/usr/local/bin", c.path("bin"),
		"/etc/pillarbox", c.path("etc"), "/srv/", c.path("srv")+"/", "/mail", c.path("mail")).Replace(script.String())
	// What it mounts and leaves running ends with it.
	host := harness.NewNamespace(t)
	cmd := host.Command("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", run)
	cmd.Env = append(os.Environ(), "PATH="+c.path("bin")+":"+os.Getenv("PATH"))
	log, err := os.Create(filepath.Join(c.dir, "readme.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	err = cmd.Run()
	out, rerr := os.ReadFile(log.Name())
	if err != nil || rerr != nil || !strings.Contains(string(out), "\nhello\n") || !strings.Contains(string(out), "all is well\n") {
		t.Errorf("%v, %v\n%s\n%s", err, rerr, run, out)
	}
}
