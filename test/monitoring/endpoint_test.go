package monitoring

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const user, password = "prometheus", "hunter2"

// webConfig is a file for --metrics-config with TLS and one user.
type webConfig struct {
	path, cert string
	client     *http.Client // trusts cert
}

func newWebConfig(t *testing.T) webConfig {
	t.Helper()
	server := httptest.NewTLSServer(nil) // for its certificate, which names 127.0.0.1
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	check(t, err)
	dir, roots := t.TempDir(), x509.NewCertPool()
	roots.AddCert(server.Certificate())
	w := webConfig{dir + "/web.yml", dir + "/cert.pem", &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}}
	check(t, os.WriteFile(w.cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	check(t, os.WriteFile(dir+"/key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	w.setPassword(t, password)
	return w
}

func (w webConfig) setPassword(t *testing.T, password string) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	check(t, err)
	text := "tls_server_config: {cert_file: cert.pem, key_file: key.pem}\nbasic_auth_users: {" + user + ": " + string(hash) + "}\n"
	check(t, os.WriteFile(w.path, []byte(text), 0o600))
}

func (w webConfig) flags(addr string) []string {
	return []string{"--metrics", addr, "--metrics-config", w.path}
}

// get returns the status of a request, or 0 if it has no response.
func (w webConfig) get(t *testing.T, url, password string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	check(t, err)
	if password != "" {
		req.SetBasicAuth(user, password)
	}
	res, err := w.client.Do(req)
	if err != nil {
		return 0
	}
	check(t, res.Body.Close())
	return res.StatusCode
}

func allInterfaces(addr string) string { return strings.Replace(addr, "127.0.0.1", "0.0.0.0", 1) }

func TestProtectedEndpoint(t *testing.T) {
	web, addr := newWebConfig(t), harness.FreePort(t)
	n := harness.Start(t, harness.Options{Args: web.flags(allInterfaces(addr))})
	url := "https://" + addr + "/metrics"
	want := func(what string, status int, url, password string) {
		t.Helper()
		if got := web.get(t, url, password); got != status {
			t.Errorf("%s: status %d, want %d", what, got, status)
		}
	}
	harness.Eventually(t, "the password is accepted", func() bool { return web.get(t, url, password) == http.StatusOK })
	want("no password", http.StatusUnauthorized, url, "")
	want("a wrong password", http.StatusUnauthorized, url, "wrong")
	want("profiles", http.StatusNotFound, "https://"+addr+"/debug/pprof/", password)
	if web.get(t, "http://"+addr+"/metrics", password) == http.StatusOK {
		t.Error("plain HTTP is served")
	}
	web.setPassword(t, "changed")
	want("the old password", http.StatusUnauthorized, url, password)
	want("the new password", http.StatusOK, url, "changed")

	check(t, os.WriteFile(web.path, []byte("basic_auth_users: ["), 0o600))
	want("a damaged file", 0, url, "")
	worker := n.Process().WorkerPid()
	if out, err := exec.CommandContext(t.Context(), harness.Binary(t), "reload", n.Mount).CombinedOutput(); err == nil || n.Process().WorkerPid() != worker {
		t.Errorf("a reload must reject the file and keep the worker: %s", out)
	}
	check(t, unix.Kill(worker, unix.SIGKILL))
	harness.Eventually(t, "the mount serves mail after a crash, despite the damaged file", func() bool {
		return strings.Contains(n.Log(), "serves without one of its settings") && os.MkdirAll(n.Mount+"/example.org", 0o700) == nil
	})
	degraded := func() bool {
		out, _ := exec.Command(harness.Binary(t), "status", n.Mount).CombinedOutput() // the exit code follows health
		return strings.Contains(string(out), "SERVICE_DOWN")
	}
	if !degraded() {
		t.Error("health does not report the missing metrics")
	}
	web.setPassword(t, password)
	harness.Run(t, "reload", n.Mount)
	if degraded() {
		t.Error("health reports SERVICE_DOWN after a reload")
	}
	want("after a reload", http.StatusOK, url, password)
	if log := n.Log(); strings.Contains(log, password) || strings.Contains(log, "without TLS") {
		t.Errorf("log: %s", log)
	}
}

func TestUnprotectedEndpointWarns(t *testing.T) {
	addr := harness.FreePort(t)
	n := harness.Start(t, harness.Options{Args: []string{"--metrics", allInterfaces(addr)}})
	web := webConfig{client: http.DefaultClient}
	harness.Eventually(t, "metrics are served", func() bool { return web.get(t, "http://"+addr+"/metrics", "") == http.StatusOK })
	if !strings.Contains(n.Log(), "without TLS or authentication") {
		t.Errorf("no warning in the log: %s", n.Log())
	}
}

func TestInvalidEndpointOptions(t *testing.T) {
	addr := harness.FreePort(t)
	config := func(text string) []string {
		path := filepath.Join(t.TempDir(), "web.yml")
		check(t, os.WriteFile(path, []byte(text), 0o600))
		return webConfig{path: path}.flags(addr)
	}
	for cause, flags := range map[string][]string{
		"0.0.0.0:9310 for all interfaces": {"--metrics", ":9310"},
		"must be a loopback address":      {"--pprof", allInterfaces(addr)},
		"needs --metrics":                 {"--metrics-config", "/web.yml"},
		"no such file":                    webConfig{path: t.TempDir() + "/none"}.flags(addr),
		"basic_auth_user not found":       config("basic_auth_user: {a: b}"),
		"bcrypt":                          config("basic_auth_users: {a: " + password + "}"),
		"cannot unmarshal":                config(password),
		"key_file":                        config("tls_server_config: {cert_file: cert.pem}"),
	} {
		args := append(append([]string{"up", "--s3", "off", "--data", t.TempDir()}, flags...), t.TempDir())
		out, err := exec.CommandContext(t.Context(), harness.Binary(t), args...).CombinedOutput()
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok || exit.ExitCode() != 2 || !strings.Contains(string(out), cause) || strings.Contains(string(out), password) {
			t.Errorf("%q: %v, want exit status 2 and %q in:\n%s", flags, err, cause, out)
		}
	}
}
