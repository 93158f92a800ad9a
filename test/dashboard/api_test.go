package dashboard

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// caller uses the API with one token.
type caller struct {
	t          *testing.T
	url, token string
}

func createToken(t *testing.T, d *dashboard, mount, name, role string, flags ...string) caller {
	t.Helper()
	return caller{t, d.url, strings.TrimSpace(harness.Run(t, append([]string{"access", "create", name, "--role", role, mount}, flags...)...))}
}

// send repeats a request that exceeds the rate.
func (c caller) send(method, path, body string) (status int, text string) {
	c.t.Helper()
	harness.Eventually(c.t, "the request is within the rate", func() bool {
		var res *http.Response
		res, text = (&client{t: c.t, url: c.url}).send(method, "/api/v1"+path, body, http.Header{"Authorization": {"Bearer " + c.token}})
		status = res.StatusCode
		return status != http.StatusTooManyRequests
	})
	return status, text
}

func (c caller) expect(status int, method, path, body string, texts ...string) string {
	c.t.Helper()
	got, text := c.send(method, path, body)
	for _, want := range append(texts, "") {
		if got != status || !strings.Contains(text, want) {
			c.t.Fatalf("%s %s %s: want status %d and %q, got %d:\n%s", method, path, body, status, want, got, text)
		}
	}
	return text
}

// job runs a job to its end, and returns its ID.
func (c caller) job(state, method, path, body string, texts ...string) string {
	c.t.Helper()
	var j struct{ ID string }
	check(c.t, json.Unmarshal([]byte(c.expect(http.StatusOK, method, path+"&wait=120", body, append(texts, `"state": "`+state+`"`)...)), &j))
	return j.ID
}

// search returns the ID of a search, and describes each message.
func (c caller) search(account, body string, texts ...string) (id string, found []string) {
	c.t.Helper()
	id = c.job("done", "POST", "/account/search?name="+account, body, texts...)
	var list struct {
		Items []struct{ Folder, Subject, Backup string }
	}
	check(c.t, json.Unmarshal([]byte(c.expect(http.StatusOK, "GET", "/jobs/"+id+"/messages", "")), &list))
	for _, m := range list.Items {
		found = append(found, fmt.Sprintf("%s: %s in %s", m.Folder, m.Subject, map[bool]string{true: "the trash", false: "a backup"}[m.Backup == ""]))
	}
	return id, found
}

// fails runs a command that must fail.
func fails(t *testing.T, text string, args ...string) {
	t.Helper()
	if out, err := exec.Command(harness.Binary(t), args...).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
		t.Errorf("%q: %v, want a failure with %q:\n%s", args, err, text, out)
	}
}

func wantOwner(t *testing.T, path string, uid uint32) {
	t.Helper()
	var st syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil || st.Uid != uid || st.Mode&0o7777 != 0o700 {
		t.Errorf("%s has the owner %d and the mode %o, want %d and 700: %v", path, st.Uid, st.Mode, uid, err)
	}
}

func TestControlPanel(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	d := startDashboard(t, n.Mount)
	panel := createToken(t, d, n.Mount, "panel", "admin")
	const alice, smith = "?name=example.org/alice", "?name=example.net/smith"
	home := n.Mount + "/example.org/alice"

	panel.expect(400, "PUT", "/account"+alice, "", "owner")
	panel.expect(400, "PUT", "/account"+alice, `{"quota": 1}`, "quota")
	panel.expect(409, "PUT", "/account"+alice, `{"quota_bytes": 1024}`, "needs_confirmation")
	panel.expect(413, "PUT", "/account"+alice, `{"owner": "`+strings.Repeat("x", 70_000)+`"}`)
	panel.expect(400, "PUT", "/account?name=example.org", `{"owner": "5000:5000"}`, "depth 2")
	for _, name := range []string{".hid", "lost%2Bfound", "bob%20", "x%0Ay", "*"} {
		panel.expect(400, "PUT", "/account?name=example.org/"+name, `{"owner": "5000:5000"}`, "must not")
	}
	if exists(n.Mount + "/example.org") {
		t.Error("a refused request has created the domain")
	}
	panel.expect(201, "PUT", "/account"+alice, `{"quota_bytes": 5368709120, "owner": "5000:5000"}`, `"quota_bytes": 5368709120`)
	message := deliver(t, home+"/Maildir", 0, "bob@example.org", "Lunch", 3<<20)
	panel.expect(200, "PUT", "/account"+alice, `{"quota_bytes": 5368709120, "owner": "6000:6000"}`)
	panel.expect(400, "PUT", "/account?name=example.org/bob", `{"owner": "6000:6000"}`, "could not reach")
	check(t, os.Mkdir(n.Mount+"/example.org/bob", 0o700)) // as an interruption leaves it
	panel.expect(201, "PUT", "/account?name=example.org/bob", "")
	for _, dir := range []string{"/example.org", "/example.org/alice", "/example.org/bob"} {
		wantOwner(t, n.Mount+dir, 5000)
	}
	panel.expect(409, "PUT", "/account/quota"+alice, `{"quota_bytes": 2097152}`, "needs_confirmation", "below the usage")
	panel.expect(200, "PUT", "/account/quota"+alice, `{"quota_bytes": 2097152, "confirm": true}`)
	panel.expect(200, "PUT", "/account/quota"+alice, `{"quota_files": 900}`, `"quota_bytes": 2097152`)

	panel.expect(409, "POST", "/account/rename"+alice, `{"to": "example.org/bob"}`, "exists")
	panel.expect(400, "POST", "/account/rename"+alice, `{"to": "example.org/bob/alice"}`, "depth")
	panel.expect(400, "POST", "/account/rename"+alice, `{"to": "example.org/.alice"}`, "must not")
	check(t, os.Mkdir(n.Mount+"/example.org/.plain", 0o700))
	panel.expect(400, "POST", "/account/rename?name=example.org/.plain", `{"to": "example.org/plain"}`, "not an account")
	panel.expect(204, "POST", "/account/rename"+alice, `{"to": "example.net/smith"}`) // although it is over its quota
	panel.expect(404, "POST", "/account/rename"+alice, `{"to": "example.net/smith"}`)
	panel.expect(200, "PUT", "/account/quota"+smith, `{"quota_bytes": 1073741824}`, `"quota_files": 900`)
	wantOwner(t, n.Mount+"/example.net", 5000)
	home, message = n.Mount+"/example.net/smith", strings.Replace(message, "example.org/alice", "example.net/smith", 1)

	export := panel.job("done", "POST", "/account/export"+smith, "", `"messages": 1`)
	file := panel.expect(200, "GET", "/jobs/"+export+"/file", "")
	if _, err := zip.NewReader(bytes.NewReader([]byte(file)), int64(len(file))); err != nil {
		t.Errorf("the export is no zip: %v", err)
	}
	panel.expect(204, "DELETE", "/jobs/"+export, "")
	if left, _ := filepath.Glob(d.state + "/jobs-*/*/*.zip"); len(left) > 0 {
		t.Errorf("the deleted job has left %q", left)
	}

	panel.job("done", "DELETE", "/account"+smith, "", `"existed": true`)
	panel.job("done", "DELETE", "/account"+smith, "", `"existed": false`)
	panel.job("done", "POST", "/account/restore"+smith, "", `"restored": 1`)
	panel.expect(200, "GET", "/account"+smith, "", `"quota_files": 900`)

	backup := backUp(t, n.Mount, "--data", n.Data)
	at := fmt.Sprintf(`{"at": %q`, time.Now().Format(time.RFC3339Nano))
	check(t, os.Rename(message, message+"T"))
	panel.expect(409, "POST", "/account/rollback"+smith, at+"}", "needs_confirmation")
	panel.job("done", "POST", "/account/rollback"+smith, at+`, "dry_run": true}`, `"flagged": 1`)
	if exists(message) {
		t.Error("a dry run has changed the account")
	}
	panel.job("done", "POST", "/account/rollback"+smith, at+`, "confirm": true}`)
	if !exists(message) {
		t.Error("the rollback has not reverted the flag")
	}
	panel.job("failed", "POST", "/account/rollback"+smith, `{"at": "2020-01-01T00:00:00Z", "confirm": true}`, "earliest time available")

	log := harness.Run(t, "audit", "ls", n.Mount)
	for _, command := range []string{"account create", "quota set", "account rename", "export", "download export", "account rm", "trash restore", "rollback", "start job", "end job"} {
		wantAudit(t, log, "panel", command)
	}
	accountCommands(t, d, n.Mount)
	interruptJob(t, d, panel, n.Mount, smith)

	// The tokens return with the store.
	backup.again()
	data := filepath.Join(t.TempDir(), "restored")
	harness.Run(t, "restore", "--from", backup.dir, "--key-file", backup.keys, "--data", data)
	restored := harness.Start(t, harness.Options{Data: data, Args: []string{"--s3", "off"}})
	other := caller{t, startDashboard(t, restored.Mount).url, panel.token}
	harness.Run(t, "access", "revoke", "panel", n.Mount)
	panel.expect(401, "GET", "/token", "")
	other.expect(200, "GET", "/token", "", `"role": "admin"`)
	if listed := harness.Run(t, "access", "ls", restored.Mount) + log + d.Log(); strings.Contains(listed, panel.token) || !exists(home) {
		t.Errorf("a list or a log has the token:\n%s", listed)
	}
}

func wantAudit(t *testing.T, log, token, command string) {
	t.Helper()
	for line := range strings.Lines(log) {
		if strings.Contains(line, "token "+token+" from 127.0.0.1") && strings.Contains(line, "  "+command+" /") {
			return
		}
	}
	t.Errorf("the audit log does not name %s for %q:\n%s", token, command, log)
}

func accountCommands(t *testing.T, d *dashboard, mount string) {
	t.Helper()
	home := mount + "/old.example/carol"
	for _, want := range []string{"created", "exists, with a quota of 1.0 GiB"} {
		if got := harness.Run(t, "account", "create", "--quota", "1GiB", "--owner", "5000:5000", home); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	message := deliver(t, home+"/Maildir", 0, "bob@example.org", "Lunch", 10)
	check(t, os.Symlink("carol", home+"-alias"))
	fails(t, "symbolic link", "account", "rm", home+"-alias")
	fails(t, "depth 2", "account", "rm", mount+"/old.example")
	fails(t, "depth 2", "account", "rm", home+"/Maildir")
	fails(t, "same depth", "account", "rename", mount+"/old.example", mount+"/example.org/old")
	harness.Run(t, "trash", "set", "--yes", home, "off")
	fails(t, "add --yes", "account", "rm", home)
	if !exists(message) {
		t.Error("a refused removal has removed mail")
	}

	createToken(t, d, mount, "old", "viewer", "--domain", "old.example", "--expires", "90d").expect(200, "GET", "/token", "", `"expires"`)
	fails(t, "exists", "access", "create", "old", "--role", "admin", mount)
	fails(t, "domain", "access", "create", "new", "--role", "admin", "--domain", "", mount)
	fails(t, "no token is named", "access", "revoke", "new", mount)
	out, err := exec.Command(harness.Binary(t), "account", "rename", mount+"/old.example", mount+"/new.example").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "create new ones: old") {
		t.Errorf("the rename of a domain: %v\n%s", err, out)
	}
	for _, want := range []string{"removed", "does not exist"} {
		if got := harness.Run(t, "account", "rm", "--yes", mount+"/new.example/carol"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// interruptJob kills the dashboard while a restore waits for the account's lock.
func interruptJob(t *testing.T, d *dashboard, c caller, mount, account string) {
	t.Helper()
	home := mount + "/" + strings.TrimPrefix(account, "?name=")
	message := deliver(t, home+"/Maildir", 7, "bob@example.org", "Late", 10)
	check(t, os.Remove(message))
	lock, err := os.Create(home + "/.pillarbox-restore.lock")
	check(t, err)
	check(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	var j struct{ ID string }
	check(t, json.Unmarshal([]byte(c.expect(202, "POST", "/account/restore"+account, "")), &j))
	c.expect(202, "POST", "/account/restore"+account, "", j.ID)
	c.expect(409, "DELETE", "/account"+account, "", "another job")
	fails(t, "a restore is running", "account", "rm", home)
	d.Kill()
	check(t, lock.Close())
	d.start()
	c.expect(200, "GET", "/jobs/"+j.ID, "", `"state": "interrupted"`)
	c.job("done", "POST", "/account/restore"+account, "", `"restored": 1`)
}

func TestBringMailBack(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	d := startDashboard(t, n.Mount)
	anna := createToken(t, d, n.Mount, "anna", "helpdesk", "--domain", "example.org")
	const alice, restore = "example.org/alice", "/account/restore?name=example.org/alice"
	home := n.Mount + "/" + alice
	purge := func() { harness.Run(t, "trash", "purge", "--yes", home) }
	wantFound := func(body string, want ...string) string {
		t.Helper()
		id, found := anna.search(alice, body)
		if !slices.Equal(found, want) {
			t.Fatalf("%s finds %q, want %q", body, found, want)
		}
		return id
	}
	old := deliver(t, home+"/Maildir/.Invoices", 0, "billing@example.com", "Invoice 1", 200_000)
	newer := deliver(t, home+"/Maildir/.Invoices", 1, "billing@example.com", "Invoice 2", 10)
	lunch := deliver(t, home+"/Maildir", 2, "bob@example.org", "Lunch", 10)
	recent := deliver(t, home+"/Maildir", 3, "billing@example.com", "Invoice 3", 10)
	anna.search(alice, "", "knows no backups")
	backup := backUp(t, n.Mount, "--data", n.Data)
	check(t, os.Remove(old))
	between := time.Now().Format(time.RFC3339Nano)
	backup.again()
	later := time.Now().Format(time.RFC3339Nano)
	check(t, errors.Join(os.Remove(newer), os.Remove(lunch)))
	purge()
	check(t, os.Remove(recent))
	harness.Run(t, "quota", "set", home, "100kB") // a search needs no room

	all := []string{"INBOX: Invoice 3 in the trash", "Invoices: Invoice 2 in a backup", "Invoices: Invoice 1 in a backup"}
	wantFound(`{"from": "BOB"}`, "INBOX: Lunch in a backup")
	wantFound(`{"folder": "inbox", "subject": "invoice"}`, all[0])
	wantFound(`{"trash_only": true}`, all[0])
	wantFound(`{"deleted_until": "`+between+`"}`, all[2])
	wantFound(`{"subject": "invoice", "deleted_since": "`+later+`"}`, all[:2]...)
	search := `{"search": "` + wantFound(`{"subject": "invoice"}`, all...) + `"`
	anna.job("done", "POST", "/account/backups?name="+alice, "", `"missing": 4`, `"missing": 3`)

	for _, bad := range []string{`{"search": ""}`, `{"messages": [0]}`, search + `, "messages": []}`, search + `, "messages": [3]}`, search + `, "folder": "` + n.Mount + `/x/y"}`} {
		anna.expect(400, "POST", restore, bad)
	}
	anna.job("failed", "POST", restore, search+`, "messages": [2]}`, "quota")
	harness.Run(t, "quota", "rm", home)
	anna.job("done", "POST", restore, search+`, "messages": [2]}`, `"restored": 1`)
	if !exists(old) || exists(newer) || exists(recent) {
		t.Error("the restore has not returned exactly the chosen message")
	}
	anna.job("done", "POST", restore, search+"}", `"restored": 2`, `"existing": 1`)
	if !exists(newer) || !exists(recent) || exists(lunch) {
		t.Error("the restore has not returned exactly the messages of the search")
	}
	anna.job("done", "POST", restore, search+"}", `"restored": 0`, `"existing": 3`)
	check(t, os.Remove(recent))
	purge()
	anna.job("failed", "POST", restore, search+`, "messages": [0]}`, "left the trash")

	// The account has left the trash.
	check(t, os.RemoveAll(home))
	purge()
	anna.search(alice, "", `"account_removed": true`)
	anna.job("done", "POST", restore, "", "from the backup of")
	anna.job("failed", "POST", "/account/restore?name=example.org/nobody", "", "neither the trash nor a backup")

	check(t, os.Rename(backup.dir, backup.dir+".away"))
	anna.search(alice, "", "the backups were not searched")
	check(t, os.RemoveAll(backup.dir))
	check(t, os.Rename(backup.dir+".away", backup.dir))

	// That restore was interrupted.
	check(t, os.RemoveAll(home))
	purge()
	check(t, os.Mkdir(home, os.ModeSticky|0o700))
	page := &client{t: t, url: d.url}
	page.logIn(anna.token)
	if _, text := page.send("GET", "/account?name="+alice, "", nil); !strings.Contains(text, "The account is closed") {
		t.Errorf("the page of a closed account is:\n%s", text)
	}
	anna.job("failed", "POST", restore, `{"search": "`+wantFound(`{"trash_only": true}`)+`"}`, "closed")
	anna.job("done", "POST", restore, "", "from the backup of")
	if wantOwner(t, home, 0); !exists(lunch) {
		t.Error("the repeated restore has not returned the mail")
	}

	// Its home exists again.
	check(t, os.RemoveAll(home))
	purge()
	deliver(t, home+"/Maildir", 9, "bob@example.org", "Welcome", 10)
	anna.search(alice, "", `"found": 0`, `"needs_same_owner": true`)
	anna.job("done", "POST", restore, `{"folder": "Restored", "search": "`+wantFound(`{"subject": "lunch", "same_owner": true}`, "INBOX: Lunch in a backup")+`"}`)
	if restored, _ := filepath.Glob(home + "/Maildir/.Restored/cur/*"); len(restored) != 1 {
		t.Errorf("the folder has %q", restored)
	}

	log := harness.Run(t, "audit", "ls", n.Mount)
	for _, command := range []string{"search mail", "show subjects", "restore", "trash restore"} {
		wantAudit(t, log, "anna", command)
	}
	if out, err := exec.Command("grep", "-rl", "Invoice 1", d.state).Output(); err == nil {
		t.Errorf("the state directory has subjects:\n%s", out)
	}
}

func TestAPIObeysErasuresAndHolds(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	d := startDashboard(t, n.Mount)
	panel := createToken(t, d, n.Mount, "panel", "admin")
	exports, searches := map[string]string{}, map[string]string{}
	for _, user := range []string{"alice", "bob", "carol"} {
		deliver(t, n.Mount+"/example.org/"+user+"/Maildir", 0, "dave@example.org", "Lunch", 10)
		exports[user] = panel.job("done", "POST", "/account/export?name=example.org/"+user, "")
		searches[user], _ = panel.search("example.org/"+user, "")
	}
	panel.expect(204, "POST", "/account/rename?name=example.org/bob", `{"to": "example.org/robert"}`)
	for old, user := range map[string]string{"alice": "alice", "bob": "robert"} {
		harness.Run(t, "erase", "--yes", n.Mount+"/example.org/"+user)
		deliver(t, n.Mount+"/example.org/"+old+"/Maildir", 1, "dave@example.org", "Welcome", 10)
		panel.expect(404, "GET", "/jobs/"+searches[old]+"/messages", "", "erased")
	}
	panel.expect(404, "GET", "/jobs/"+exports["alice"]+"/file", "", "erased")
	harness.Eventually(t, "only the export of the remaining account is left", func() bool {
		left, _ := filepath.Glob(d.state + "/jobs-*/*/*.zip")
		return len(left) == 1
	})
	panel.expect(200, "GET", "/jobs/"+exports["carol"]+"/file", "")
	panel.expect(200, "GET", "/jobs/"+searches["carol"]+"/messages", "")
	panel.search("example.org/alice", "")

	message := deliver(t, n.Mount+"/example.org/carol/Maildir", 2, "dave@example.org", "Contract", 10)
	harness.Run(t, "hold", "set", "--keep", "1y", n.Mount+"/example.org/carol")
	if panel.expect(409, "DELETE", "/account?name=example.org/carol&confirm=true", "", "legal hold"); !exists(message) {
		t.Error("a refused removal has removed mail")
	}
}
