package harness

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// s3Programs is where test/install-s3.sh unpacks the servers.
const s3Programs = "/var/cache/pillarbox-test/s3/bin"

// S3Server is a third-party S3 server on the loopback interface, in the region us-east-1.
// It starts without buckets; provider.S3 creates one. It ends with the test.
type S3Server struct {
	*Process
	Addr, AccessKey, SecretKey string

	t       testing.TB
	program string
	args    []string
	env     []string // the whole environment, so that the user's settings do not apply
	health  string   // a URL that responds with 200 when the server is ready
}

func newS3Server(t testing.TB, name string) *S3Server {
	t.Helper()
	program := filepath.Join(s3Programs, name)
	if _, err := os.Stat(program); err != nil {
		Need(t, fmt.Errorf("needs %s; run test/install-s3.sh: %w", name, err))
	}
	// Garage accepts only keys of this form.
	return &S3Server{t: t, program: program, Addr: freePort(t), AccessKey: "GK" + strings.Repeat("0a", 12), SecretKey: strings.Repeat("1b", 32)}
}

// MinIO starts a server that supports versioning and Object Lock.
func MinIO(t testing.TB) *S3Server {
	t.Helper()
	s := newMinIO(t)
	s.args = append(s.args, filepath.Join(t.TempDir(), "data"))
	s.Start()
	return s
}

// MinIOCluster starts servers that share one erasure set, with one drive each. They listen
// in the namespace, and may still be starting.
func MinIOCluster(t testing.TB, ns *Namespace, size int) (servers []*S3Server) {
	t.Helper()
	const ip = "10.78.0.1" // in a container, MinIO accepts no peers on 127.0.0.1
	ns.Run("ip", "address", "add", ip, "dev", "lo")
	var drives []string
	for i := range size {
		s := newMinIO(t)
		s.Addr = fmt.Sprintf("%s:%d", ip, 9000+i)
		servers, drives = append(servers, s), append(drives, "http://"+s.Addr+filepath.Join(t.TempDir(), "data"))
	}
	for _, s := range servers {
		cmd := ns.Command(append([]string{s.program, "server", "--quiet", "--address", s.Addr}, drives...)...)
		cmd.Env = append(s.env, "MINIO_CI_CD=1") // which allows drives on the root disk
		s.Process = Daemon(t, cmd)
	}
	return servers
}

func newMinIO(t testing.TB) *S3Server {
	t.Helper()
	s, dir := newS3Server(t, "minio"), t.TempDir()
	s.args = []string{"server", "--quiet", "--address", s.Addr}
	s.env = []string{
		"HOME=" + dir, "MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
	}
	s.health = "http://" + s.Addr + "/minio/health/cluster"
	return s
}

// garageConfig names no trace sink and no discovery service, so Garage contacts no other host.
const garageConfig = `metadata_dir = %q
data_dir = %q
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = %[3]q
rpc_public_addr = %[3]q
rpc_secret = %[4]q

[s3_api]
s3_region = "us-east-1"
api_bind_addr = %[5]q

[admin]
api_bind_addr = %[6]q
`

// Garage starts a server that supports neither versioning nor Object Lock.
func Garage(t testing.TB) *S3Server {
	t.Helper()
	s, dir, admin := newS3Server(t, "garage"), t.TempDir(), freePort(t)
	file := filepath.Join(dir, "garage.toml")
	config := fmt.Sprintf(garageConfig, filepath.Join(dir, "meta"), filepath.Join(dir, "data"), freePort(t), strings.Repeat("2c", 32), s.Addr, admin)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	s.args, s.env, s.health = []string{"server"}, []string{"GARAGE_CONFIG_FILE=" + file, "RUST_LOG=warn"}, "http://"+admin+"/health"
	s.Process = Daemon(t, s.command(s.args...))
	s.Await("Garage accepts commands", func() bool { return s.command("status").Run() == nil })
	node, _, _ := strings.Cut(s.run("node", "id", "--quiet"), "@")
	s.run("layout", "assign", "--zone", "test", "--capacity", "10G", node)
	s.run("layout", "apply", "--version", "1")
	s.awaitHealth()
	s.run("key", "import", "--yes", s.AccessKey, s.SecretKey)
	s.run("key", "allow", "--create-bucket", s.AccessKey)
	return s
}

// Start starts the server again after Kill or Stop, with the same address and data.
func (s *S3Server) Start() {
	s.t.Helper()
	s.Process = Daemon(s.t, s.command(s.args...))
	s.awaitHealth()
}

func (s *S3Server) awaitHealth() {
	s.t.Helper()
	client := http.Client{Timeout: Timeout}
	s.Await("the S3 server is ready", func() bool {
		response, err := client.Get(s.health)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
}

func (s *S3Server) command(args ...string) *exec.Cmd {
	cmd := exec.Command(s.program, args...)
	cmd.Env = s.env
	return cmd
}

func (s *S3Server) run(args ...string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := s.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}
