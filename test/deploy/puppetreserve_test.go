package deploy

import (
	"fmt"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestPuppetReservesRestarts(t *testing.T) {
	harness.Long(t)
	h := bootHost(t, "s1")
	h.upload(buildPackage(t), "/root/1.0.deb")
	h.run(`dpkg-deb -x /root/1.0.deb /root/package; dpkg -i /root/1.0.deb
		pillarbox init --data /var/lib/pillarbox/mon --addr 127.0.0.1:7100 --conf /etc/pillarbox
		chown -R pillarbox: /var/lib/pillarbox/mon; systemctl start pillarbox-mon`)
	tables := "'osd' => { 'log-format' => 'text' },"
	for i := range 3 {
		h.run(fmt.Sprintf(`install -d -o pillarbox /srv/d%d; pillarbox token create osd --conf /etc/pillarbox >/srv/token%[1]d`, i))
		tables += fmt.Sprintf("'osd.d%d' => { 'data' => '/srv/d%[1]d', 'addr' => '127.0.0.1:711%[1]d', 'host' => 'h%[1]d', 'token-file' => '/srv/token%[1]d' },", i)
	}
	manifest := `class { 'pillarbox': restart_daemons => true, reserve_restarts => true,
		services => ['osd@d0', 'osd@d1', 'osd@d2'], settings => { ` + tables + ` } }`
	h.puppet(manifest, puppetChanged)
	h.puppet(strings.Replace(manifest, "'text'", "'json'", 1), puppetChanged)
	h.expect(`pillarbox audit ls --conf /etc/pillarbox | grep -o 'stop reserve osd\..' | sort -u | wc -l`, "3")
}
