package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// setupSite is a single-node store, the disk that it replaces, and a Dovecot with a storageSetup.
type setupSite struct {
	storageSetup
	users            []string // their local parts
	store            *site
	old, local, temp string
	backups, keys    string
	dovecot          *dovecot
	enter            []string // runs a program beside Dovecot
	program          string
	top, loadedTop   string // in Dovecot's files, and in the running server
	connection       string // the settings that set the server apart from others
}

func startSetupSite(t *testing.T, setup storageSetup) *setupSite {
	setup.uid = cmp.Or(setup.uid, vmailID)
	store := newSite(t, "--s3", "off", "--volume-depth", strconv.Itoa(strings.Count(strings.Replace(setup.account, "HASH/", "", 1), "/")+1))
	base := store.base
	s := &setupSite{
		storageSetup: setup, store: store, program: harness.Binary(t),
		old: base + "/old", local: base + "/local", temp: base + "/temp", backups: base + "/backups", keys: base + "/keys",
	}
	for _, command := range tableCommands {
		s.users = append(s.users, command.user)
	}
	mkdir(t, s.old, 0, 0o755)
	ok(t, "mounting the old disk", syscall.Mount("tmpfs", s.old, "tmpfs", 0, fmt.Sprintf("mode=755,uid=%d,gid=%[1]d", s.uid)))
	t.Cleanup(func() { ok(t, "unmounting the old disk", syscall.Unmount(s.old, syscall.MNT_DETACH)) })
	for _, dir := range []string{store.mail, s.local, s.local + "/spool", s.local + "/quota"} {
		mkdir(t, dir, s.uid, 0o755)
	}
	mkdir(t, s.temp, 0, 0o755)
	mkdir(t, s.backups, 0, 0o700)
	harness.Run(t, "key", "create", "--key-file", s.keys)
	if s.hashed {
		harness.Run(t, "hashed-homes", "enable", store.mail)
	}
	if s.encrypted {
		must(t, 0, "openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", s.local+"/private.pem")
		must(t, 0, "openssl", "pkey", "-pubout", "-in", s.local+"/private.pem", "-out", s.local+"/public.pem")
	}
	if s.v24 {
		needDovecot24(t)
		s.enter, s.program = []string{"unshare", "--mount", "sh", "-ec", enterDovecot24, "sh", dovecot24Root, base}, base+"/program"
		spool := dovecot24Root + "/var/mail"
		ok(t, "creating the mail spool", os.MkdirAll(spool, 0o755))
		ok(t, "mounting the mail spool", syscall.Mount(s.local+"/spool", spool, "", syscall.MS_BIND, ""))
		t.Cleanup(func() { ok(t, "unmounting the mail spool", syscall.Unmount(spool, syscall.MNT_DETACH)) })
		must(t, 0, "cp", harness.Binary(t), s.program)
	}
	s.startDovecot(t)
	return s
}

// startDovecot serves the old disk.
func (s *setupSite) startDovecot(t *testing.T) {
	dir := s.store.base + "/dovecot"
	mkdir(t, dir, 0, 0o755)
	d := &dovecot{imap: freePort(t), conf: dir + "/dovecot.conf", log: dir + "/log"}
	s.dovecot = d
	s.connection = fmt.Sprintf(`
base_dir = %[1]s/run
state_dir = %[1]s/state
log_path = %[2]s
mail_temp_dir = /dev/shm
ssl = no
protocols = imap
listen = 127.0.0.1
service imap-login {
  inet_listener imap {
    port = %[3]d
  }
}
service stats {
  unix_listener stats-writer {
    mode = 0666
  }
}
`, dir, d.log, d.imap)
	s.edit(t, s.old)
	s.loadedTop = s.old
	d.master = start(t, s.store, "dovecot-server", nil, append(slices.Clone(s.enter), "/usr/sbin/dovecot", "-F", "-c", d.conf)...)
	d.master.Await("Dovecot starts", func() bool { return exists(d.log) })
	waitPort(t, d.imap)
	// That connection starts the auth process, which logs an error if a reload removes the sockets meanwhile.
	must(t, 0, append(slices.Clone(s.enter), "/usr/bin/doveadm", "-c", d.conf, "user", "-u", s.users[0]+"@example.org")...)
	t.Cleanup(func() {
		cleanLog(t, d.log, nil, "Error:", "Corrupted", "Panic:", "Fatal:")
	})
}

// expand replaces the placeholders of a storageSetup.
func (s *setupSite) expand(text, name string) string {
	hash := strings.Join(strings.Split(name, "")[:min(3, len(name))], "/")
	return strings.NewReplacer("TOP", s.top, "LOCAL", s.local, "NAME", name, "HASH", hash).Replace(text)
}

// edit points Dovecot's files at a directory, and does not reload them.
func (s *setupSite) edit(t *testing.T, top string) {
	s.top = top
	var entries strings.Builder
	for _, name := range s.users {
		home := filepath.Join("TOP", s.account, s.home)
		entries.WriteString(s.expand(fmt.Sprintf("NAME@example.org:{PLAIN}%s:%d:%[2]d::%s::%s\n", dovecotPassword, s.uid, home, s.userFields), name))
	}
	users := write(t, s.store.base+"/users", entries.String(), 0o644)

	header, sample := "", "`/etc/dovecot/dovecot.conf`"
	logins := "disable_plaintext_auth = no\npassdb {\ndriver = passwd-file\nargs = %[1]s\n}\nuserdb {\ndriver = passwd-file\nargs = %[1]s\n}\n"
	if s.v24 {
		header, sample = "dovecot_config_version = 2.4.0\ndovecot_storage_version = 2.4.0\n", sample+", version 2.4"
		logins = "auth_allow_cleartext = yes\npassdb passwd-file {\npasswd_file_path = %[1]s\n}\nuserdb passwd-file {\npasswd_file_path = %[1]s\n}\n"
	}
	logins = fmt.Sprintf(logins, users)
	text := header + s.expand(s.settings, "")
	if s.settings == "" {
		text, logins = (&site{mail: top}).sample(t, sample), logins[:strings.Index(logins, "userdb")]
	}
	write(t, s.dovecot.conf, text+"\n"+logins+s.connection, 0o644)
}

// reload returns once Dovecot serves the users from the directory in its files.
func (s *setupSite) reload(t *testing.T) {
	if s.loadedTop == s.top {
		return
	}
	doveadm := append(slices.Clone(s.enter), "/usr/bin/doveadm", "-c", s.dovecot.conf)
	must(t, 0, append(doveadm, "reload")...)
	harness.Eventually(t, "Dovecot reloads", func() bool {
		log, err := os.ReadFile(s.dovecot.log)
		return err == nil && strings.Contains(string(log), "SIGHUP received")
	})
	s.loadedTop = s.top
}

// useStore is needed unless the migration has run.
func (s *setupSite) useStore(t *testing.T) {
	if s.top != s.store.mail {
		s.edit(t, s.store.mail)
	}
	s.reload(t)
}

// try runs pillarbox where it finds the doveadm of the site's Dovecot.
func (s *setupSite) try(args ...string) (output string, _ error) {
	argv := slices.Concat(s.enter, []string{s.program}, args)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "TMPDIR="+s.temp, "XDG_STATE_HOME="+s.store.base+"/state")
	out, err := cmd.CombinedOutput()
	return string(out), err
}
