package dashboard

import (
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/ncw/swift/v2"

	"pillarbox/test/harness"
)

func TestSingleNode(t *testing.T) {
	gateway := harness.FreePort(t)
	n := harness.Start(t, harness.Options{Args: []string{"--s3", gateway}})
	d := startDashboard(t, n.Mount)
	b := startBrowser(t, d.url)
	b.open(d.url + "/accounts")
	b.screenshot("login")
	b.fill("#token", d.token+"x")
	b.click("#login")
	b.expect("main", "The token is wrong")
	b.logIn(d)
	b.await("#health", "Healthy", "no redundancy")
	b.expect("#backup", "Unknown")
	backUp(t, n.Mount, "--data", n.Data)
	b.await("#backup", "B at ") // its size and time
	b.screenshot("single-node")
	for page, want := range map[string]string{"/hosts": "osd.0", "/pools": "1 copy", "/clients": n.Mount} {
		b.open(d.url + page)
		b.expect("table", want)
	}

	openBucket(t, b, d, n.Data, gateway)
	hostileNames(t, b, d, n.Mount)
	restoreSelections(t, b, d, n.Mount)
	fullDomain(t, b, d, n.Mount)
	staleQuotaForm(t, b, d, n.Mount)
	restoreOnPhone(t, b, d, n.Mount)

	// A form on another site cannot use the login.
	b.open("data:text/html," + url.PathEscape(`<form method=post action="`+d.url+`/account/quota?name=example.org/carol">`+
		`<input name=size value=1B><input name=files value=1><button id=forged>x</button></form>`))
	if status := b.click("#forged"); status != http.StatusForbidden {
		t.Errorf("a cross-site form got status %d", status)
	}

	b.open(d.url)
	n.Term()
	b.await("#health", "Unknown", "The mount does not respond")
	n.Restart()
	b.await("#health", "Healthy")
	b.await("#backup", "B at ") // the record survives the restart
	d.Kill()
	b.await("#offline", "Unknown")
	if got := b.text("body"); strings.Contains(got, "Healthy") {
		t.Errorf("without the dashboard's process, the page shows:\n%s", got)
	}
}

func hostileNames(t *testing.T, b *browser, d *dashboard, mount string) {
	const (
		markup  = `"'><img class=injected src=x onerror=alert(1)>`
		subject = `<script class=injected>alert(1)</script>{{.}}`
	)
	for name, shown := range map[string]string{markup: markup, "a&name=b #?%2F+\n\u202e": `a&name=b #?%2F+\n\u202e`, "caf\xe9": `caf\xe9`} {
		account := mount + "/hostile.example/" + name
		message := deliver(t, account+"/Maildir/."+name, 0, markup, subject+" =?utf-8?q?=E2=80=AE=1B?=", 10)
		check(t, os.Remove(message))
		b.reloadUntil(d.url+"/accounts?q=hostile", "#accounts", shown)
		injected := b.count(".injected")
		b.clickInRow("#accounts", shown)
		b.expect("h1", shown)
		awaitInTop(t, b, d, account, shown)
		injected += b.count(".injected")
		b.open(d.url + "/account?name=" + url.QueryEscape("hostile.example/"+name))
		b.expect("#messages", subject+` \u202e\x1b`, markup)
		b.fill("#size", markup)
		b.click("#save")
		b.expect("#refused", "must be a number with a unit")
		if injected += b.count(".injected"); injected > 0 {
			t.Errorf("%q became markup", name)
		}
		if name == markup {
			b.screenshot("hostile")
		}
		b.fill("#files", "1")
		b.fill("#size", "unlimited")
		b.click("#save")
		b.expect("#refused", "below the usage")
		b.click("#confirm")
		b.expect("#over", "cannot receive mail")
		b.fill("#files", "")
		b.fill("#size", "3MB")
		b.click("#save")
		b.clickInRow("#messages", "script")
		b.await("#restored", "Restored 1 file")
		if got := harness.Run(t, "quota", "get", account); !exists(message) || !strings.Contains(got, "2.9 MiB") {
			t.Errorf("%q: restored %v, quota:\n%s", name, exists(message), got)
		}
	}
	b.open(d.url + "/accounts?q=" + url.QueryEscape("example.org/"+markup))
	if b.count(".injected") > 0 {
		t.Error("the query became markup")
	}
}

func restoreSelections(t *testing.T, b *browser, d *dashboard, mount string) {
	account := mount + "/example.org/carol"
	inbox := deliver(t, account+"/Maildir", 0, "bob@example.org", "Inbox", 10)
	sub := deliver(t, account+"/Maildir/.Entw&APw-rfe", 1, "bob@example.org", "Draft", 10)
	check(t, os.RemoveAll(account))
	b.reloadUntil(d.url+"/accounts?q=example.org/carol", "#unlisted", "open its trash")
	b.click("#unlisted")
	b.expect("#missing", "does not exist")
	b.expect("#folders", "INBOX", "Entwürfe")
	b.do(chromedp.EmulateViewport(400, 800))
	b.screenshot("narrow")
	b.do(chromedp.EmulateViewport(1366, 768))
	b.clickInRow("#folders", "INBOX")
	b.await("#restored", "Restored 1 file")
	if !exists(inbox) || exists(sub) {
		t.Error("the restore of INBOX did not bring back exactly its message")
	}
	check(t, os.Remove(inbox)) // after the page was shown
	b.click("#restore-all")
	b.await("#restored", "Restored 1 file")
	if exists(inbox) || !exists(sub) {
		t.Error("the restore did not bring back exactly the files on the page")
	}
	b.click("#restore-all")
	b.await("#empty", "no files")
}

// openBucket finds a bucket among the accounts, but not the volume with Swift's account metadata.
func openBucket(t *testing.T, b *browser, d *dashboard, data, gateway string) {
	const access, secret = "ALICEACCESSKEY", "alice-secret-key"
	secretFile := t.TempDir() + "/secret"
	check(t, os.WriteFile(secretFile, []byte(secret), 0o600))
	harness.Run(t, "s3", "user", "create", "alice", "--access-key", access, "--secret-key-file", secretFile, "--data", data)
	conn := &swift.Connection{UserName: access, ApiKey: secret, AuthUrl: "http://" + gateway + "/auth/v1.0"}
	check(t, conn.AccountUpdate(t.Context(), swift.Headers{"X-Account-Meta-Color": "red"}))
	check(t, conn.ContainerCreate(t.Context(), "photos", nil))
	b.reloadUntil(d.url+"/accounts", "#accounts", "photos")
	if list := b.text("#accounts"); strings.Contains(list, ".swift") {
		t.Errorf("the accounts include an internal volume:\n%s", list)
	}
	b.clickInRow("#accounts", "photos")
	b.expect("h1", "photos")
}

// awaitInTop keeps an account busy until the Top page shows it.
func awaitInTop(t *testing.T, b *browser, d *dashboard, account, shown string) {
	t.Helper()
	harness.Eventually(t, "the Top page shows "+shown, func() bool {
		check(t, os.Chtimes(account, time.Now(), time.Now()))
		b.open(d.url + "/top")
		return strings.Contains(b.text("#top-accounts"), shown)
	})
	b.screenshot("top")
}
