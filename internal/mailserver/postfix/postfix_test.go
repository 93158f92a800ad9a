package postfix

import (
	"strings"
	"testing"
)

func TestLMTPServer(t *testing.T) {
	p := Settings{"queue_directory": "/queue", "lmtp_tcp_port": "24", "jailed/unix/chroot": "y"}
	for transport, want := range map[string]string{
		"lmtp:unix:private/lmtp": "/queue/private/lmtp", "lmtp:unix:/run/lmtp": "/run/lmtp", "jailed:unix:/run/lmtp": "/queue/run/lmtp",
		"lmtp:inet:a.test:2424": "a.test:2424", "lmtp:[127.0.0.1]": "127.0.0.1:24", "lmtp:[ipv6:::1]:26": "[::1]:26", "lmtp:a.test, b.test": "a.test:24",
	} {
		service, nexthop, _ := strings.Cut(transport, ":")
		if got := p.lmtpServer(service, nexthop); got != want {
			t.Errorf("%s leads to %s, want %s", transport, got, want)
		}
	}
}

func FuzzLists(f *testing.F) {
	f.Add("# domains\na.test, !b.test\r\nhash:/etc/domains\n")
	f.Add("inet:[ipv6:::1]:24")
	f.Fuzz(func(t *testing.T, text string) {
		for _, item := range listItems(text, false) {
			if item == "" || strings.ContainsAny(item, "#\n") || !strings.Contains(text, item) {
				t.Errorf("got the item %q", item)
			}
		}
		if server := (Settings{"queue_directory": "/queue"}).lmtpServer("lmtp", text); server[0] != '/' && !strings.Contains(server, ":") {
			t.Errorf("got the server %q", server)
		}
	})
}
