package dashboard

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestRestoreAdmitsLostKeywords(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	d := startDashboard(t, n.Mount)
	c := &client{t: t, url: d.url}
	c.logIn(d.token)
	for user, accepts := range map[string]string{"alice": "false", "bob": "true"} {
		message := deliver(t, n.Mount+"/example.org/"+user+"/Maildir", 0, "carol@example.org", "Lunch", 10)
		check(t, os.Rename(message, message+"a")) // no list names this keyword
		check(t, os.Remove(message+"a"))
		c.expect(http.StatusSeeOther, "POST", "/account/restore?without-flags="+accepts+"&name=example.org/"+user, "", nil)
		var page string
		harness.Eventually(t, "the restore ends", func() bool {
			_, page = c.send("GET", "/account?name=example.org/"+user, "", nil)
			return strings.Contains(page, "Restored 1 file")
		})
		failed := strings.Contains(page, `id="restored" class="notice error"`) && strings.Contains(page, "1 message may lack flags or keywords")
		if failed != (accepts == "false") {
			t.Errorf("with without-flags=%s, the page is:\n%s", accepts, page)
		}
	}
}
