package alert

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// testSite runs the checks of several hosts against one record, on a clock of its own.
type testSite struct {
	t          *testing.T
	dir        string
	now        time.Time
	stored     monapi.Alerts
	store, own []monapi.HealthCheck
	pending    []objstore.Shortening
	erasures   []monapi.AnnouncedErasure
	cut        []string // the hosts that reach no monitor
	errs       error

	status, heartbeats atomic.Int32
	received           chan message
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTestSite(t *testing.T) *testSite {
	s := &testSite{t: t, dir: t.TempDir(), now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), received: make(chan message, 100)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m message
		if r.Method == http.MethodGet {
			s.heartbeats.Add(1)
		} else if status := s.status.Load(); status != 0 {
			http.Redirect(w, r, "/SECRET", int(status))
		} else if json.NewDecoder(r.Body).Decode(&m) == nil {
			s.received <- m
		}
	}))
	t.Cleanup(server.Close)
	to := Destination(server.URL + "/SECRET")
	must(t, s.record("s1").swap(t.Context(), monapi.AlertsSet, Settings{To: &[]Destination{to, to}, Heartbeat: &to}.apply))
	s.run(1)
	return s
}

func (s *testSite) record(host string) *record {
	r := &record{dir: filepath.Join(s.dir, host), spare: filepath.Join(s.dir, host+".spare")}
	r.monitors = func(_ context.Context, words []string, options map[string]string, reply any) error {
		if slices.Contains(s.cut, host) {
			return errors.New("no quorum")
		}
		if text := fmt.Sprint(monapi.AuditWords(words, options)); strings.Contains(text, "SECRET") {
			s.t.Errorf("the audit log would have %s", text)
		}
		if monapi.AlertsGet.Begins(words) {
			*reply.(*monapi.Alerts) = s.stored
			return nil
		}
		req, err := monapi.AlertsUpdate.Decode(nil, options)
		if req.Revision == s.stored.Revision {
			s.stored, *reply.(*bool) = monapi.Alerts{Revision: req.Revision + 1, State: req.State}, true
		}
		return err
	}
	must(s.t, r.load())
	return r
}

// run lets some minutes pass, with a check on s1 and s2 in each.
func (s *testSite) run(minutes int) {
	for range minutes {
		for _, host := range []string{"s1", "s2"} {
			s.now = s.now.Add(30 * time.Second)
			v := view{host: host, time: s.now, mounts: []monapi.ClientInfo{{Connected: true, LastContact: s.now}}}
			if slices.Contains(s.cut, host) {
				v.failStore(errors.New("no quorum"))
			} else {
				v.store, v.own, v.pending, v.erasures = s.store, s.own, s.pending, s.erasures
			}
			_, err := s.record(host).report(s.t.Context(), v, DefaultDelay)
			s.errs = errors.Join(s.errs, err)
		}
	}
}

// expect runs three minutes with some checks, and returns the text of the last message.
func (s *testSite) expect(subjects string, checks ...monapi.HealthCheck) (text string) {
	s.t.Helper()
	s.store = checks
	s.run(3)
	var got []string
	for len(s.received) > 0 {
		m := <-s.received
		_, subject, _ := strings.Cut(m.Subject, ": ")
		subject, _, _ = strings.Cut(subject, ",") // TestFirstLine has the rest
		subject = strings.TrimSpace(subject + " " + strings.Join(m.Codes, ", "))
		got, text = append(got, subject), m.Text
	}
	if strings.Join(got, "; ") != subjects {
		s.t.Fatalf("received %q, want %q; errors: %v", got, subjects, s.errs)
	}
	return text
}

func warning(code string, detail ...string) monapi.HealthCheck {
	return monapi.HealthCheck{Code: code, Severity: monapi.HealthWarn, Summary: "summary", Detail: detail}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// osdWarning takes details about osd.1, osd.2 and so on.
func osdWarning(code string, detail ...string) monapi.HealthCheck {
	c := warning(code, detail...)
	for i := range detail {
		c.Subjects = append(c.Subjects, monapi.HealthSubject{Daemon: fmt.Sprint("osd.", i+1), Host: "s3"})
	}
	return c
}

var osdDown = osdWarning("OSD_DOWN", "osd.1 on host s3 is down")

func TestEachChangeIsSentOnce(t *testing.T) {
	s := newTestSite(t)
	contains(t, s.expect("HEALTH_WARN OSD_NEARFULL", osdWarning("OSD_NEARFULL", "osd.1 is 86 % full")), "osd.1 is 86", "Remedy: ")
	s.expect("", osdWarning("OSD_NEARFULL", "osd.1 is 87 % full"))
	both := osdWarning("OSD_NEARFULL", "osd.1 is 87 % full", "osd.2 is 86 % full")
	contains(t, s.expect("HEALTH_WARN OSD_NEARFULL", both), "osd.1 is 87", "osd.2 is 86")
	s.now = s.now.Add(remindAfter)
	s.expect("still HEALTH_WARN OSD_NEARFULL", both)
	both.Severity = monapi.HealthErr
	s.expect("HEALTH_ERR OSD_NEARFULL", both)
	s.expect("HEALTH_WARN OSD_DOWN", osdDown) // with no recovery between the two
	contains(t, s.expect("recovered"), "OSD_DOWN osd.1")
	s.now = s.now.Add(remindAfter)
	s.expect("")
	s.own = []monapi.HealthCheck{warning("POOL_SLOW", "pool cloud")}
	s.expect("HEALTH_WARN POOL_SLOW")
	s.own = nil
	s.expect("recovered")
	must(t, s.errs)
}

func TestFullDomainIsNews(t *testing.T) {
	near := func(subjects ...monapi.HealthSubject) monapi.HealthCheck {
		c := warning("QUOTA_NEARFULL")
		for _, s := range subjects {
			c.Detail, c.Subjects = append(c.Detail, s.DirName()), append(c.Subjects, s)
		}
		return c
	}
	account, domain := monapi.HealthSubject{Dir: objstore.VolumeRoot(7)}, monapi.HealthSubject{Dir: objstore.VolumeRoot(objstore.RootVolume) + 1, Path: "/a"}
	s := newTestSite(t)
	s.expect("HEALTH_WARN QUOTA_NEARFULL", near(account))
	s.expect("", near(account, monapi.HealthSubject{Dir: objstore.VolumeRoot(8)}))
	contains(t, s.expect("HEALTH_WARN QUOTA_NEARFULL", near(domain, account)), "domain /a")
	account.Full = true
	s.expect("HEALTH_WARN QUOTA_NEARFULL", near(domain, account))
}

func TestHarmlessChangesSendNothing(t *testing.T) {
	s := newTestSite(t)
	s.store = []monapi.HealthCheck{osdDown}
	s.run(1)
	s.expect("")
	s.expect("", warning("CHUNKS_MISPLACED", "osd.1"))
	planned, full := osdDown, osdWarning("OSD_NEARFULL", "osd.1 is 86 % full")
	planned.Planned = true
	s.expect("", planned)
	s.expect("HEALTH_WARN OSD_NEARFULL", full)
	s.expect("", planned) // the stopped OSD does not report its space
	s.expect("", full)
	s.expect("HEALTH_WARN OSD_DOWN", osdDown)
}

func TestFailedMessageIsRetried(t *testing.T) {
	for _, status := range []int32{http.StatusServiceUnavailable, http.StatusFound} {
		s := newTestSite(t)
		s.status.Store(status)
		s.expect("", osdDown)
		s.heartbeats.Store(0)
		if s.expect("", osdDown); s.errs == nil || strings.Contains(s.errs.Error(), "SECRET") || s.heartbeats.Load() > 0 {
			t.Errorf("%d heartbeats, with the errors: %v", s.heartbeats.Load(), s.errs)
		}
		s.status.Store(0)
		if s.expect("HEALTH_WARN OSD_DOWN", osdDown); s.heartbeats.Load() == 0 {
			t.Error("the heartbeat has not resumed")
		}
		s.status.Store(status)
		s.expect("", warning("CLOCK_SKEW"))
		s.expect("")
		s.status.Store(0)
		contains(t, s.expect("recovered"), "CLOCK_SKEW", "OSD_DOWN")
	}
}

func TestSenderDies(t *testing.T) {
	s := newTestSite(t)
	s.store = []monapi.HealthCheck{osdDown}
	must(t, s.record("s3").update(t.Context(), func(st *State) { st.observe(view{host: "s3", time: s.now, store: s.store}, 0) }))
	if s.run(1); len(s.received) > 0 {
		t.Error("another host ignores the claim")
	}
	s.expect("HEALTH_WARN OSD_DOWN", osdDown)
}

func TestWithoutMonitors(t *testing.T) {
	const unreachable = "HEALTH_ERR STORE_UNREACHABLE"
	s := newTestSite(t)
	s.cut = []string{"s2"}
	s.expect("HEALTH_WARN OSD_DOWN; "+unreachable, osdDown)
	s.cut = nil
	s.expect("recovered")

	disk := filepath.Join(s.dir, "s1") // becomes read-only
	must(t, unix.Mount(disk, disk, "", unix.MS_BIND, ""))
	defer func() { must(t, unix.Unmount(disk, 0)) }()
	must(t, unix.Mount("", disk, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	s.cut = []string{"s1", "s2"}
	s.expect(unreachable + "; " + unreachable)
	s.expect("")
	s.cut, s.stored = nil, monapi.Alerts{} // the monitors are rebuilt
	s.expect("recovered")
}

func TestRouteSurvivesOlderHost(t *testing.T) {
	s := newTestSite(t)
	r, relay := s.record("s1"), Relay{Host: "127.0.0.1", Port: 587, User: "u", Password: "SECRET"}
	must(t, r.swap(t.Context(), monapi.AlertsSet, Settings{To: &[]Destination{"admin@example.net"}, Relay: &relay}.apply))
	must(t, r.save())
	must(t, s.record("old").swap(t.Context(), monapi.AlertsUpdate, func(st *State) { st.Route = nil }))
	if st, _, err := s.record("s1").fetch(t.Context()); err != nil || st.Untested() || st.Route.Relay != relay {
		t.Errorf("the route is %v, %v", st.Route, err)
	}
	must(t, s.record("s1").swap(t.Context(), monapi.AlertsSet, Settings{To: &[]Destination{}}.apply))
	if bytes.Contains(s.stored.State, []byte(`"password"`)) {
		t.Errorf("without a mail address, the state is %s", s.stored.State)
	}
}

func TestStateFixture(t *testing.T) {
	for dir, untested := range map[string]bool{"testdata": true, "testdata/route": false} {
		r := record{dir: dir}
		must(t, r.load())
		want, err := os.ReadFile(filepath.Join(dir, stateFile))
		got, encodeErr := json.Marshal(r.localCopy)
		var compact bytes.Buffer
		if must(t, cmp.Or(err, encodeErr, json.Compact(&compact, want))); compact.String() != string(got) || r.Untested() != untested {
			t.Errorf("%s is written back as %s", dir, got)
		}
	}
}

func FuzzMail(f *testing.F) {
	for _, to := range []string{"admin@example.net", "a@example.net\nBcc: b@example.net", "https://u:p@example.net/a?b", "https://%zz", "ntfy+https://:p@example.net/a"} {
		f.Add(to, "x\r\nBcc: b@example.net\n\n.\n\x1b"+strings.Repeat("ü", 900))
	}
	f.Fuzz(func(t *testing.T, to, text string) {
		d, err := ParseDestination(to)
		if err != nil {
			return
		}
		if d.IsURL() {
			if strings.ContainsAny(d.String(), "@?") || strings.Count(d.String(), "/") != 3 {
				t.Errorf("%q is shown as %s", to, d)
			}
			return
		}
		m := compose(eventChange, view{host: "s1"}, verdict{cause: text}, problemsOf([]monapi.HealthCheck{warning(text, text)}, ""), nil)
		if short := m.fit(500).whole(); len(short) > 500 || !utf8.ValidString(short) {
			t.Errorf("the short form is %q", short)
		}
		msg, err := m.mail("root@s1", to)
		must(t, err)
		parsed, err := mail.ReadMessage(msg.NewReader())
		must(t, err)
		body, err := io.ReadAll(quotedprintable.NewReader(parsed.Body))
		if must(t, err); len(parsed.Header) != 9 || strings.ReplaceAll(string(body), "\r\n", "\n") != m.fit(maxLength).Text {
			t.Errorf("the header is %q, and the body %q", parsed.Header, body)
		}
	})
}

func TestReadDestinations(t *testing.T) {
	file := filepath.Join(t.TempDir(), "list")
	for text, want := range map[string]string{
		"\ufeff# the admins\r\na@example.net # by day\r\nhttps://example.net/#x\r\n": "[a@example.net https://example.net/...] <nil>",
		"a@example.net\nexample.net/SECRET":                                          "list:2: must be",
		"irc+https://example.net/SECRET":                                             "list:1: must be a valid URL that begins with SERVICE+https://",
		"# the admin\ra@example.net\r":                                               "[a@example.net] <nil>",
		"# nobody\n":                                                                 "has no destination",
	} {
		must(t, os.WriteFile(file, []byte(text), 0o600))
		contains(t, fmt.Sprint(ReadDestinations(file)), want)
	}
}
