package doctor

import (
	"testing"

	"pillarbox/internal/mailserver/postfix"
)

const routedAlice = "alice@example.org\n  router = r, transport = t\n"

func eximWith(router, transport string) *eximSettings {
	return &eximSettings{routers: parseEximDrivers("r router:\n" + router), transports: parseEximDrivers("t transport:\n" + transport)}
}

func TestEximRoute(t *testing.T) {
	const maildir = "maildir_format\nuser = 5000\ngroup = 5001\ndirectory = "
	for _, c := range []struct {
		name, router, transport, address, output string
		want                                     postfix.Route // the zero value stands for an error
	}{
		{"dsearch", "domains = dsearch,filter=dir;/mail\nlocal_parts = dsearch;/mail/$domain_data", maildir + "/mail/${domain_data}/$local_part_data/", "alice@example.org", routedAlice,
			postfix.Route{Delivery: postfix.Maildir, Target: "/mail/example.org/alice", UID: "5000", GID: "5001"}},
		{"system user", "check_local_user", "maildir_format\ndirectory = $home/Maildir", "root", "root@s1\n  router = r, transport = t\n",
			postfix.Route{Delivery: postfix.Maildir, Target: "/root/Maildir", UID: "0", GID: "0"}},
		{"LDA", "", "driver = pipe\ncommand = /usr/lib/dovecot/dovecot-lda", "alice@example.org", routedAlice, postfix.Route{Delivery: postfix.DovecotLDA}},
		{"alias", "", maildir + "/mail", "info@example.org", routedAlice, postfix.Route{Delivery: postfix.Forwarded}},
		{"result of a lookup", "local_parts = lsearch;/etc/users", maildir + "/mail/$local_part_data", "alice@example.org", routedAlice, postfix.Route{}},
		{"expression", "", maildir + "/mail/${lookup{$local_part}lsearch{/etc/users}}", "alice@example.org", routedAlice, postfix.Route{}},
		{"LMTP", "", "driver = smtp\nprotocol = lmtp", "alice@example.org", routedAlice, postfix.Route{}},
	} {
		if got, err := eximWith(c.router, c.transport).parseRoute(c.address, c.output); got != c.want || (err != nil) != (c.want == postfix.Route{}) {
			t.Errorf("%s: got %+v, %v; want %+v", c.name, got, err, c.want)
		}
	}
}

func FuzzEximRoute(f *testing.F) {
	f.Add(routedAlice, "/mail/$domain/${local_part}")
	f.Fuzz(func(t *testing.T, output, dir string) {
		route, _ := eximWith("", "maildir_format\nuser = 0\ndirectory = "+dir).parseRoute("alice@example.org", output)
		if route.Delivery == postfix.Maildir && route.Target[0] != '/' {
			t.Errorf("the mailbox %q is relative", route.Target)
		}
	})
}
