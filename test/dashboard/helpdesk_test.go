package dashboard

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"pillarbox/internal/ops/access"
	"pillarbox/mon/member"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func TestHelpdeskInBrowser(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	home := n.Mount + "/example.org/alice"
	old := deliver(t, home+"/Maildir/.Invoices", 0, "billing@example.com", "Invoice for the services of the last quarter, with the corrections that we have discussed", 10)
	recent := deliver(t, home+"/Maildir", 1, "billing@example.com", "Invoice 2", 10)
	deliver(t, home+"/Maildir", 2, "bob@example.org", "Photos", 9_360_000)
	deliver(t, n.Mount+"/example.org/bob/Maildir", 0, "alice@example.org", "Lunch", 10)
	backUp(t, n.Mount, "--data", n.Data)
	check(t, os.Remove(old))
	harness.Run(t, "trash", "purge", "--yes", home)
	check(t, os.Remove(recent))
	d := startDashboard(t, n.Mount)
	anna := createToken(t, d, n.Mount, "anna", "helpdesk")
	b := startBrowser(t, d.url)

	b.open(d.url + "/account?name=example.org/alice")
	b.fill("#token", anna.token)
	b.click("#login")
	b.expect("h1", "example.org/alice")
	b.expect("footer", "anna (helpdesk)")
	b.fill("#size", "5 MiB")
	b.click("#save")
	b.expect("#refused", "below the usage")
	b.screenshot("quota-doubt")
	b.fill("#size", "10 MB")
	b.click("#save")
	b.open(d.url + "/accounts?q=alice")
	b.expect("#accounts", "93%")
	if got := harness.Run(t, "quota", "get", home); !strings.Contains(got, "93%") {
		t.Errorf("the command shows:\n%s", got)
	}

	b.open(d.url + "/account?name=example.org/alice")
	b.fill("#subject", "invoice")
	b.click("#find")
	b.await("#count", "Found 2 messages", "1 backup")
	b.screenshot("found")
	b.do(chromedp.EmulateViewport(400, 800))
	b.screenshot("found-narrow")
	if !b.holds(`[...document.querySelectorAll("#messages tbody tr")].every(row => {
		const button = row.querySelector("button").getBoundingClientRect();
		return row.querySelector(".subject").getBoundingClientRect().right <= button.left && button.right <= innerWidth })`) {
		t.Error("on a phone, a subject runs under its button")
	}
	b.do(chromedp.EmulateViewport(1366, 768))
	b.clickInRow("#messages", "last quarter")
	b.await("#restored", "Restored 1 file")
	b.expect("#messages", "Restored", "Invoice 2")
	if !exists(old) || exists(recent) {
		t.Error("the button has not restored exactly its message")
	}

	findAccounts(t, b, d, n.Mount)
	restoreKeepsPage(t, b, d, n.Mount)
	restoreIntoNewHome(t, b, d, n.Mount)
	listAllDomains(t, b, d, n.Mount)

	b.open(d.url + "/accounts")
	harness.Run(t, "access", "revoke", "anna", n.Mount)
	b.await("body", "Login token")
	b.fill("#token", createToken(t, d, n.Mount, "customer", "viewer", "--domain", "example.org").token)
	b.click("#login")
	b.expect("main", "Your domains have")
	b.clickInRow("#accounts", "alice")
	if b.count("main form") > 0 || b.count("header nav a") != 2 {
		t.Errorf("a viewer of one domain is offered more:\n%s", b.text("body"))
	}
	b.open(d.url)
	b.await("#health", "Healthy")
	b.screenshot("customer")
}

func findAccounts(t *testing.T, b *browser, d *dashboard, mount string) {
	t.Helper()
	for _, query := range []string{"example.org/BOB", mount + "/example.org/bob/Maildir", "example.org/bob&order=quota"} {
		b.open(d.url + "/accounts?q=" + query)
		if b.expect("#accounts, #hidden", "example.org/bob"); b.count("#unlisted") > 0 {
			t.Errorf("the search for %s calls the account removed", query)
		}
	}
}

func restoreKeepsPage(t *testing.T, b *browser, d *dashboard, mount string) {
	t.Helper()
	for i := range 60 {
		check(t, os.Remove(deliver(t, mount+"/example.org/bob/Maildir", i+1, "list@example.org", fmt.Sprint("Digest ", i), 10)))
	}
	b.open(d.url + "/account?name=example.org/bob&hours=1")
	b.click(`[rel="next"]`)
	b.click("#messages button")
	b.await("#restored", "Restored 1 file")
	b.expect(".pager", "51–59 of 59")
}

func restoreIntoNewHome(t *testing.T, b *browser, d *dashboard, mount string) {
	t.Helper()
	home := mount + "/example.org/carol"
	message := deliver(t, home+"/Maildir", 0, "bob@example.org", "Earlier", 10)
	check(t, os.RemoveAll(home))
	b.reloadUntil(d.url+"/accounts?q=carol@example.org", "#unlisted", "open its trash")
	deliver(t, home+"/Maildir", 1, "bob@example.org", "Later", 10)
	b.click("#unlisted")
	b.click("#restore-all")
	b.await("#restored", "another person")
	if exists(message) {
		t.Error("the mail has returned without a confirmation")
	}
	b.click("#same-owner")
	b.await("#restored", "Restored 1 file")
}

func listAllDomains(t *testing.T, b *browser, d *dashboard, mount string) {
	t.Helper()
	for i := range 12 {
		domain := fmt.Sprintf("%s/d%d.example", mount, i)
		check(t, os.Mkdir(domain, 0o755))
		harness.Run(t, "quota", "set", domain, "1GiB")
	}
	b.reloadUntil(d.url+"/accounts", "main", "leaves out 2 more domains")
	if b.click("#all-domains"); b.count("#domains tbody tr") != 12 {
		t.Errorf("the list of all domains is:\n%s", b.text("#domains"))
	}
}

func TestTokensInCluster(t *testing.T) {
	c := harness.StartCluster(t)
	client, restricted := filepath.Join(t.TempDir(), "client"), filepath.Join(t.TempDir(), "restricted")
	c.Join("mx1", client)
	n := harness.Start(t, harness.Options{Conf: client})
	message := deliver(t, n.Mount+"/example.org/alice/Maildir", 0, "bob@example.org", "Lunch", 10)
	harness.Run(t, "join", "--conf", restricted, strings.TrimSpace(harness.Run(t, "token", "create", "client", "client.mx7", "--dir", "/example.org", "--conf", c.Conf)))
	token := strings.TrimSpace(harness.Run(t, "access", "create", "panel", "--role", "admin", "--conf", c.Conf))

	// Mail hosts and S3 gateways have a client's credentials.
	forged := monapi.AccessToken{Name: "forged", Role: monapi.RoleAdmin, Hash: access.Hash("forged")}
	for _, conf := range []string{client, restricted} {
		self, err := member.Open(conf, slog.New(slog.DiscardHandler))
		check(t, err)
		refusals := []error{
			monapi.AccessCreate.Send(t.Context(), self.Mons.Command, forged),
			monapi.AccessRestore.Send(t.Context(), self.Mons.Command, monapi.AccessTokens{Tokens: []monapi.AccessToken{forged}}),
			monapi.AccessRevoke.Send(t.Context(), self.Mons.Command, monapi.ID{ID: "panel"}),
		}
		if conf == restricted {
			refusals = append(refusals, monapi.AccessList.Send(t.Context(), self.Mons.Command, monapi.None{}))
		}
		for i, err := range refusals {
			if !errors.Is(err, objstore.NotPermitted) {
				t.Errorf("request %d of %s: %v", i, conf, err)
			}
		}
		check(t, self.Close())
	}

	d := startDashboard(t, "--conf", c.Conf, n.Mount)
	panel := caller{t, d.url, token}
	caller{t, d.url, "forged"}.expect(401, "GET", "/token", "")
	backup := backUp(t, n.Mount, "--conf", client, "--work-dir", t.TempDir())
	panel.expect(201, "PUT", "/account?name=example.org/bob", `{"owner": "0:0", "quota_bytes": 1073741824}`)
	panel.job("done", "DELETE", "/account?name=example.org/alice", "")
	panel.job("done", "POST", "/account/restore?name=example.org/alice", "")
	rollbackTime := time.Now().Format(time.RFC3339Nano)
	check(t, os.Remove(message))
	panel.job("done", "POST", "/account/rollback?name=example.org/alice", fmt.Sprintf(`{"at": %q, "confirm": true}`, rollbackTime))
	wantAudit(t, harness.Run(t, "audit", "ls", "--conf", c.Conf), "panel", "rollback")

	data := filepath.Join(t.TempDir(), "restored")
	harness.Run(t, "restore", "--from", backup.dir, "--key-file", backup.keys, "--data", data)
	if got := harness.Run(t, "access", "ls", harness.Start(t, harness.Options{Data: data, Args: []string{"--s3", "off"}}).Mount); !strings.Contains(got, "panel") {
		t.Errorf("the restored store has the tokens:\n%s", got)
	}

	c.Mon.Kill()
	harness.Eventually(t, "health is unknown", func() bool { _, text := panel.send("GET", "/health", ""); return strings.Contains(text, `"unknown"`) })
	panel.expect(503, "PUT", "/account/quota?name=example.org/bob", `{"quota_bytes": 0}`, "cannot be checked")
}
