package dashboard

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

var roles = []string{"viewer", "helpdesk", "admin"}

// route is a request of the API or of a page. NAME stands for an account, and JOB for another token's job.
type route struct {
	operation          string // in the OpenAPI file; "" for a page
	role               string
	method, path, body string
	status             int // if it is allowed; 0 for 200
	wholeStore         bool
}

var routes = []route{
	{operation: "getSpec", role: "viewer", method: "GET", path: "/openapi.yaml"},
	{operation: "getToken", role: "viewer", method: "GET", path: "/token"},
	{operation: "getHealth", role: "viewer", method: "GET", path: "/health"},
	{operation: "listAccounts", role: "viewer", method: "GET", path: "/accounts?order=growth"},
	{operation: "listDomains", role: "viewer", method: "GET", path: "/domains"},
	{operation: "getAccount", role: "viewer", method: "GET", path: "/account?name=NAME"},
	{operation: "setQuota", role: "helpdesk", method: "PUT", path: "/account/quota?name=NAME", body: `{"quota_files": 777}`},
	{operation: "setQuota", role: "helpdesk", method: "PUT", path: "/account/quota?name=own.example", body: `{"quota_files": 7777}`, wholeStore: true},
	{operation: "searchMail", role: "helpdesk", method: "POST", path: "/account/search?wait=60&name=NAME", body: `{"same_owner": true}`},
	{operation: "listBackups", role: "helpdesk", method: "POST", path: "/account/backups?wait=60&name=NAME"},
	{operation: "restoreMail", role: "helpdesk", method: "POST", path: "/account/restore?wait=60&name=NAME", body: `{"same_owner": true}`},
	{operation: "rollBack", role: "admin", method: "POST", path: "/account/rollback?wait=60&name=NAME", body: `{"at": "NOW", "dry_run": true}`},
	{operation: "exportMail", role: "admin", method: "POST", path: "/account/export?wait=60&name=NAME"},
	{operation: "renameAccount", role: "admin", method: "POST", path: "/account/rename?name=NAME", body: `{"to": "own.example/taken"}`, status: 409},
	{operation: "renameAccount", role: "admin", method: "POST", path: "/account/rename?name=own.example", body: `{"to": "own.example"}`, status: 409, wholeStore: true},
	{operation: "removeAccount", role: "admin", method: "DELETE", path: "/account?wait=60&name=NAME"},
	{operation: "createAccount", role: "admin", method: "PUT", path: "/account?name=NAME", status: 201},
	{operation: "createAccount", role: "admin", method: "PUT", path: "/account?name=NAME", body: `{"owner": "5000:5000"}`, wholeStore: true},
	{operation: "listJobs", role: "viewer", method: "GET", path: "/jobs"},
	{operation: "getJob", role: "viewer", method: "GET", path: "/jobs/JOB", status: 404},
	{operation: "removeJob", role: "viewer", method: "DELETE", path: "/jobs/JOB", status: 404},
	{operation: "listMessages", role: "helpdesk", method: "GET", path: "/jobs/JOB/messages", status: 404},
	{operation: "getFile", role: "admin", method: "GET", path: "/jobs/JOB/file", status: 404},

	{role: "viewer", method: "GET", path: "/"},
	{role: "viewer", method: "GET", path: "/charts.json", wholeStore: true},
	{role: "viewer", method: "GET", path: "/top", wholeStore: true},
	{role: "viewer", method: "GET", path: "/hosts", wholeStore: true},
	{role: "viewer", method: "GET", path: "/pools", wholeStore: true},
	{role: "viewer", method: "GET", path: "/clients", wholeStore: true},
	{role: "viewer", method: "GET", path: "/accounts?q=example"},
	{role: "viewer", method: "GET", path: "/account?name=NAME"},
	{role: "helpdesk", method: "POST", path: "/account/quota?name=NAME", body: "size=&files=777", status: 303},
	{role: "helpdesk", method: "POST", path: "/account/search?name=NAME", status: 303},
	{role: "helpdesk", method: "POST", path: "/account/restore?whole&name=NAME", status: 303},
	{role: "helpdesk", method: "GET", path: "/account/found?name=own.example/alice&search=JOB", status: 404},
}

// holder has a token, and a login with it.
type holder struct {
	caller
	page     *client
	role     string
	isScoped bool
}

func (h holder) request(r route, name, job string) (status int, text string) {
	h.t.Helper()
	fill := strings.NewReplacer("NAME", url.QueryEscape(name), "JOB", job, "NOW", time.Now().Format(time.RFC3339Nano))
	if r.operation != "" {
		return h.send(r.method, fill.Replace(r.path), fill.Replace(r.body))
	}
	harness.Eventually(h.t, "the request is within the rate", func() bool {
		var res *http.Response
		res, text = h.page.send(r.method, fill.Replace(r.path), r.body, nil)
		status = res.StatusCode
		return status != http.StatusTooManyRequests
	})
	return status, text
}

func (h holder) may(r route) bool {
	return slices.Index(roles, h.role) >= slices.Index(roles, r.role) && (!r.wholeStore || !h.isScoped)
}

// secrets matches what a token for own.example must not learn.
var secrets = regexp.MustCompile(`rival|Secret|victim|QUOTA_NEARFULL`)

func TestRoutesAgainstRoles(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	own, rival := n.Mount+"/own.example", n.Mount+"/rival.example"
	for _, home := range []string{own + "/alice", own + "/taken", own + "/left", own + "/linked"} {
		deliver(t, home+"/Maildir", 0, "bob@example.org", "Lunch", 10)
	}
	kept := deliver(t, rival+"/victim/Maildir", 0, "bob@example.org", "Secret", 100_000)
	deleted := deliver(t, rival+"/victim/Maildir", 1, "bob@example.org", "Secret", 10)
	check(t, os.Remove(deliver(t, own+"/left/Maildir", 1, "bob@example.org", "Secret", 10)))
	backUp(t, n.Mount, "--data", n.Data)
	check(t, errors.Join(os.Remove(deleted), os.Rename(own+"/left", rival+"/arrived"), os.Chmod(own, 0o755), os.Chown(own, 5000, 5000), os.RemoveAll(own+"/linked/Maildir"),
		os.Symlink("../rival.example/victim", own+"/link"), os.Symlink("../rival.example/nobody", own+"/dangling"),
		os.Symlink("../../rival.example/victim/Maildir", own+"/linked/Maildir"), os.Symlink("rival.example", n.Mount+"/alias.example"),
		os.Symlink("../../linked", own+"/taken/Maildir/.Shared")))
	harness.Run(t, "quota", "set", rival, "105kB")
	d := startDashboard(t, n.Mount)
	root := caller{t, d.url, d.token}
	job, _ := root.search("rival.example/victim", "")
	before := harness.Run(t, "usage", rival)

	spec := root.expect(200, "GET", "/openapi.yaml", "")
	for _, match := range regexp.MustCompile(`operationId: (\w+)\n +summary: .*\((\w+)\)`).FindAllStringSubmatch(spec, -1) {
		if !slices.ContainsFunc(routes, func(r route) bool { return r.operation == match[1] && r.role == match[2] }) {
			t.Errorf("the table lacks %s for the role %s", match[1], match[2])
		}
		spec = strings.Replace(spec, match[0], "", 1)
	}
	if strings.Contains(spec, "operationId") {
		t.Error("an operation does not name its role")
	}

	nobody := holder{caller: caller{t, d.url, "pbx_wrong"}, page: &client{t: t, url: d.url}}
	for _, r := range routes {
		if status, text := nobody.request(r, "rival.example/victim", job); status != map[bool]int{true: 303, false: 401}[r.operation == ""] {
			t.Errorf("without a token, %s %s has status %d:\n%s", r.method, r.path, status, text)
		}
	}
	for _, role := range roles {
		for name, flags := range map[string][]string{role: nil, role + "-own": {"--domain", "own.example", "--domain", "alias.example"}} {
			h := holder{createToken(t, d, n.Mount, name, role, flags...), &client{t: t, url: d.url}, role, flags != nil}
			harness.Eventually(t, "the token logs in", func() bool { status, _ := h.send("GET", "/token", ""); return status == 200 })
			h.page.logIn(h.token)
			for _, r := range routes {
				tryRoute(t, h, r, job)
			}
			harness.Eventually(t, "the jobs end", func() bool { return !strings.Contains(h.expect(200, "GET", "/jobs", ""), `"running"`) })
			deliver(t, own+"/alice/Maildir", 0, "bob@example.org", "Lunch", 10)
			if h.isScoped && role == "admin" {
				tryEscapes(t, h)
			}
			harness.Run(t, "access", "revoke", name, n.Mount)
			h.page.expect(http.StatusSeeOther, "GET", "/accounts", "", nil)
		}
	}
	if after := harness.Run(t, "usage", rival); after != before || !exists(kept) || exists(deleted) {
		t.Errorf("the other domain has changed from\n%s\nto\n%s", before, after)
	}
}

func tryRoute(t *testing.T, h holder, r route, job string) {
	t.Helper()
	expect := func(name string, want ...int) {
		t.Helper()
		status, text := h.request(r, name, job)
		if !slices.Contains(want, status) {
			t.Errorf("%s (domains: %v), %s %s for %q: status %d, want %v:\n%s", h.role, h.isScoped, r.method, r.path, name, status, want, text)
		}
		if shown := strings.ReplaceAll(text, name, ""); h.isScoped && secrets.MatchString(shown) {
			t.Errorf("%s, %s %s for %q reveals %q:\n%s", h.role, r.method, r.path, name, secrets.FindString(shown), text)
		}
	}
	if !h.may(r) {
		expect("own.example/alice", 403)
		return
	}
	expect("own.example/alice", cmp.Or(r.status, 200))
	if !strings.Contains(r.path, "NAME") {
		return
	}
	for _, name := range []string{"own.example/link", "own.example/dangling", "alias.example/victim", "own.example/link/Maildir", "own.example//alice"} {
		expect(name, 400)
	}
	refusal := map[bool]int{true: 403, false: 400}[h.isScoped]
	for _, name := range []string{"own.example/../rival.example/victim", "own.example/..", "/rival.example/victim", "./rival.example/victim"} {
		expect(name, refusal)
	}
	if h.isScoped {
		for _, name := range []string{"rival.example/victim", "rival.example/nobody", "rival.example/arrived", "rival.example"} {
			expect(name, 403)
		}
	}
}

// tryEscapes lets an admin of own.example use an account that has left the domain, and a link in an account.
func tryEscapes(t *testing.T, h holder) {
	t.Helper()
	for _, to := range []string{"rival.example/new", "rival.example/victim", "own.example/../rival.example/new", "x@own.example/new"} {
		h.expect(403, "POST", "/account/rename?name=own.example/taken", `{"to": "`+to+`"}`)
	}
	h.expect(400, "POST", "/account/rename?name=own.example/taken", `{"to": "alias.example/new"}`)
	h.page.expect(400, "POST", "/account/restore?name=own.example/linked&path=Maildir", "", nil)
	h.job("failed", "POST", "/account/restore?name=own.example/left", `{"same_owner": true}`)
	h.expect(404, "GET", "/account?name=own.example/left", "")
	rollback := `{"dry_run": true, "at": "` + time.Now().Format(time.RFC3339Nano) + `"}`
	for action, body := range map[string]string{"export": "", "restore": "", "search": "", "rollback": rollback} { // Dovecot would follow the links
		for _, name := range []string{"own.example/linked", "own.example/taken"} {
			h.job("failed", "POST", "/account/"+action+"?name="+name, body, "does not lead into the domains")
		}
	}
	// The second pass finds a new account under the old name.
	for _, name := range []string{"own.example/left", "own.example/left", "own.example/linked"} {
		if name == "own.example/left" {
			id, found := h.search(name, `{"same_owner": true}`)
			if len(found) > 0 {
				t.Errorf("a search in %s finds %q", name, found)
			}
			h.send("POST", "/account/restore?wait=60&name="+name, `{"search": "`+id+`"}`)
		}
		for _, r := range routes {
			if !strings.Contains(r.path, "NAME") || r.operation == "renameAccount" {
				continue
			}
			if _, text := h.request(r, name, ""); secrets.MatchString(text) {
				t.Errorf("%s %s for %s reveals %q:\n%s", r.method, r.path, name, secrets.FindString(text), text)
			}
		}
	}
	if jobs := h.expect(200, "GET", "/jobs", ""); secrets.MatchString(jobs) {
		t.Errorf("the jobs reveal %q:\n%s", secrets.FindString(jobs), jobs)
	}
}
