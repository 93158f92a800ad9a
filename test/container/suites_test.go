package container

import (
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// suite describes a stand-in for a mail suite's Dovecot container. Its files are in testdata/NAME.
type suite struct {
	name       string
	depth      string
	dovecot24  bool
	prepare    string // a script that runs before the image is built
	supervised string // the command that supervisord runs
	linked     bool   // the override replaces the mail directory by a link
	edit       string // the manual's change to the suite's files
	check      func(shell, *mailbox)
}

var suites = []suite{{
	name: "mailcow", depth: "2", linked: true, check: checkMailcow,
	prepare: `mkdir -p keys indexes data/hooks/dovecot
		openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 | tee keys/private.pem | openssl pkey -pubout >keys/public.pem`,
	supervised: "exec dovecot -F",
	edit:       `sed -i '\,:/var/vmail$,d' docker-compose.yml`,
}, {
	name: "docker-mailserver", depth: "2", dovecot24: true, linked: true, check: checkDockerMailserver,
	prepare:    "install -D -t root/usr/local/bin/helpers utils.sh; echo example.org/alice >accounts",
	supervised: "exec /docker-entrypoint.sh dovecot -F",
	edit:       `sed -i '\,:/var/mail$,d' docker-compose.yml`,
}, {
	name: "mailu", depth: "1", check: checkMailu,
	prepare:    "mkdir -p overrides/dovecot",
	supervised: "exec /docker-entrypoint.sh dovecot -F",
	edit:       "cat pillarbox/mailu.conf >>overrides/dovecot/dovecot.conf",
}}

// TestSuites follows the recipes of docs/guides/containers.md with the files in deploy/suites.
func TestSuites(t *testing.T) {
	harness.Long(t)
	engine := startEngine(t)
	for _, su := range suites {
		t.Run(su.name, func(t *testing.T) {
			s, m := engine.in(t, su.name), newMailbox(t)
			s.env = append([]string{"PILLARBOX=" + harness.Binary(t), "PILLARBOX_SHARED=" + s.dir + "/shared", "XDG_STATE_HOME=" + t.TempDir()}, s.env...)
			su.install(s, m)
			store := su.moveIn(s, m)
			su.restartStore(s, m, store)
			su.check(s, m)
		})
	}
}

// install starts the suite on a local directory.
func (su suite) install(s shell, m *mailbox) {
	s.run(`mkdir old; cp "$REPO"/test/container/testdata/` + su.name + "/* .")
	conf := m.serverConf()
	if su.dovecot24 {
		s.run("cp -a /var/cache/pillarbox-test/dovecot24 root")
	} else {
		conf = strings.Replace(conf, "passdb static {\n  password = secret", "passdb {\n  driver = static\n  args = password=secret", 1)
	}
	s.write("dovecot.conf", s.run("cat dovecot.conf")+"\n"+conf)
	s.run(su.prepare)
	s.run(`"$REPO"/test/container/testdata/image.sh '` + su.supervised + "' && docker-compose up -d")
	m.checkWorks()
}

func (su suite) moveIn(s shell, m *mailbox) *harness.Node {
	s.run(`mkdir -p shared/mail && chattr +i shared/mail && "$PILLARBOX" key create --key-file mail.keys`)
	store := harness.Start(s.t, harness.Options{
		Mount: s.dir + "/shared/mail", Args: []string{"--volume-depth", su.depth, "--encrypt", "--key-file", s.dir + "/mail.keys"},
	})
	s.run(`chown --reference old shared/mail && "$PILLARBOX" import old shared/mail`)
	m.checkWorks()
	s.run(`docker-compose down
		"$PILLARBOX" import --delete old shared/mail
		cp -r "$REPO"/deploy/suites pillarbox
		cp pillarbox/` + su.name + ".yaml docker-compose.override.yml")
	if su.linked {
		s.expect("docker-compose up -d; timeout 60 podman wait mail; podman logs mail 2>&1", "is still a volume")
	}
	s.run(su.edit + " && rm -r old/* && docker-compose up -d")
	m.checkWorks()
	return store
}

// restartStore stops and kills the store under the container, and then starts the container first.
func (su suite) restartStore(s shell, m *mailbox, store *harness.Node) {
	for _, stop := range []func(){store.Term, store.Kill9} {
		stop()
		m.checkDefers()
		store.Restart()
		m.checkWorks()
	}
	store.Term()
	s.run("podman restart --time 0 mail")
	if su.linked {
		harness.Eventually(s.t, "the container waits", func() bool { return s.succeeds("podman logs mail 2>&1 | grep 'waiting for the store'") })
	} else {
		m.checkDefers()
	}
	s.expect("stat -c 'owner %u' shared/mail", "owner 0")
	store.Restart()
	m.checkWorks()
	s.run(`test -z "$(ls old)"`)
}

// checkMailcow moves the indexes into the store, and then deletes a mailbox and a domain.
func checkMailcow(s shell, m *mailbox) {
	s.run(`cp pillarbox/mailcow-indexes.sh data/hooks/dovecot
		docker-compose down
		rm -r indexes/alice@example.org
		docker-compose up -d`)
	m.checkWorks()
	s.run(`test -s shared/mail/example.org/alice/Maildir/dovecot.index.log
		test -z "$(podman exec mail find /var/volatile /var/vmail_index -mindepth 1)"`)
	s.expect(`podman exec --user vmail mail sh -ec 'cd /var/vmail
		: >before
		mv example.org/alice _garbage/mailbox
		mv example.org _garbage/domain
		find _garbage/mailbox _garbage/domain -prune -cnewer before'`, "_garbage/mailbox\n_garbage/domain")
}

// checkDockerMailserver adds accounts, which must get their owner without a change to other mail.
func checkDockerMailserver(s shell, _ *mailbox) {
	const ctimes = "stat -c %z shared/mail/example.org/alice/cur/*"
	before := s.run(ctimes)
	s.run(`printf '%s\n' example.org/bob example.net/carol >>accounts; podman exec mail /docker-entrypoint.sh`)
	s.expect("stat -c %u:%g shared/mail/example.{org/bob,net/carol}/home", "5000:5000\n5000:5000")
	s.expect(ctimes, before)
}

// checkMailu links a message into a subdirectory of its account, which fails at depth 2.
func checkMailu(s shell, _ *mailbox) {
	s.run("cd shared/mail/" + user + " && mkdir sieve && ln cur/* sieve")
}
