//go:build scale

package s3

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

var (
	mailSystems = flag.String("mail-systems", "", "measure only the systems that match this regular expression")
	mailRows    = flag.String("mail-rows", "", "measure only the rows that match this regular expression; a GET or DELETE needs its PUT")
	mailScale   = flag.Float64("mail-scale", 1, "multiplies the number of requests")
)

const (
	mailUsers   = 200
	mailRounds  = 3
	mailClients = 16 // at most
	// mailSettle covers the next flush and the next search for bodies to spread.
	mailSettle = 7 * time.Second
)

// mailSystem is a store with the bucket "mail".
type mailSystem struct {
	name    string
	addr    string
	keys    aws.Credentials
	daemons []*harness.Process
	client  http.Client
	signer  *signer.Signer
	idle    float64 // CPU seconds per second
}

// payload is a body with its SHA-256, which the clients compute only once.
type payload struct {
	data []byte
	sum  string
}

func newPayload(data []byte) payload { return payload{data, fmt.Sprintf("%x", sha256.Sum256(data))} }

var noPayload = newPayload(nil)

// attachment returns different base64 text for each i.
func attachment(size, i int) payload {
	var text []byte
	for line := range slices.Chunk(random(size+i), 57) {
		text = append(base64.StdEncoding.AppendEncode(text, line), "\r\n"...)
	}
	return newPayload(text[:size])
}

// do sends a signed request, and returns the size of the response.
func (s *mailSystem) do(t *testing.T, method, target string, body payload) (int64, error) {
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.addr+"/mail"+target, bytes.NewReader(body.data))
	if err != nil {
		return 0, err
	}
	req.Header.Set("X-Amz-Content-Sha256", body.sum)
	if err := s.signer.SignHTTP(t.Context(), s.keys, req, body.sum, "s3", "us-east-1", time.Now()); err != nil {
		return 0, err
	}
	res, err := s.client.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = res.Body.Close() }()
	n, err := io.Copy(io.Discard, res.Body)
	if err == nil && res.StatusCode >= 300 {
		err = fmt.Errorf("%s: %s %s: %s", s.name, method, target, res.Status)
	}
	return n, err
}

func (s *mailSystem) cpu(t *testing.T) (sum time.Duration) {
	for _, p := range s.daemons {
		for _, pid := range append(p.Children(), p.Pid()) {
			var used unix.Timespec
			if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // as clock_getcpuclockid(3)
				t.Fatalf("%s: CPU time of %v: %v", s.name, p, err)
			}
			sum += time.Duration(used.Nano())
		}
	}
	return sum
}

func pillarboxSystem(t *testing.T, bin string, osds, gateways int) *mailSystem {
	c := startMailCluster(t, bin, osds)
	for range gateways {
		c.addGateway(bin)
	}
	keys, err := c.keys.Retrieve(t.Context())
	c.must(err)
	addr := c.addr
	if gateways > 1 {
		addr = c.startProxy()
	}
	return &mailSystem{addr: addr, keys: keys, daemons: c.daemons, client: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: mailClients}}}
}

func minioSystem(t *testing.T) *mailSystem {
	ns := harness.NewNamespace(t)
	nodes := harness.MinIOCluster(t, ns, 3)
	s := &mailSystem{addr: nodes[0].Addr, keys: aws.Credentials{AccessKeyID: nodes[0].AccessKey, SecretAccessKey: nodes[0].SecretKey}, signer: signer.NewSigner()}
	dial := func(_ context.Context, _, addr string) (net.Conn, error) { return ns.Dial(addr) }
	s.client.Transport = &http.Transport{MaxIdleConnsPerHost: mailClients, DialContext: dial}
	for _, n := range nodes {
		s.daemons = append(s.daemons, n.Process)
	}
	harness.Eventually(t, "MinIO creates the bucket", func() bool {
		_, err := s.do(t, http.MethodPut, "", noPayload)
		return err == nil
	})
	return s
}

// mailRow is one kind of request. Each round has new keys.
type mailRow struct {
	name              string
	method            string
	size              int
	requests, clients int
	target            func(i int) string
}

func hashKey(size, i int) string {
	return fmt.Sprintf("%x", sha256.Sum224(fmt.Append(nil, size, i)))[:40]
}

func nestedKeys(size int) func(int) string {
	return func(i int) string { return fmt.Sprintf("/user%d/mailboxes/inbox/%s", i%mailUsers, hashKey(size, i)) }
}

func flatKeys(i int) string { return "/" + hashKey(0, i) }

func userListing(i int) string {
	return fmt.Sprintf("?list-type=2&prefix=user%d%%2Fmailboxes%%2Finbox%%2F", i%mailUsers)
}

// The listing comes first, while each user has ten keys.
var mailLoad = []mailRow{
	{"List ten keys", http.MethodGet, 0, 1000, 16, userListing},
	{"PUT 8 KiB", http.MethodPut, 8 << 10, 1000, 16, nestedKeys(8 << 10)},
	{"GET 8 KiB", http.MethodGet, 8 << 10, 1000, 16, nestedKeys(8 << 10)},
	{"DELETE", http.MethodDelete, 0, 1000, 16, nestedKeys(8 << 10)},
	{"PUT 8 KiB, flat keys", http.MethodPut, 8 << 10, 1000, 16, flatKeys},
	{"GET 8 KiB, flat keys", http.MethodGet, 8 << 10, 1000, 16, flatKeys},
	{"DELETE, flat keys", http.MethodDelete, 0, 1000, 16, flatKeys},
	{"PUT 500 kB", http.MethodPut, 500_000, 200, 16, nestedKeys(500_000)},
	{"GET 500 kB", http.MethodGet, 500_000, 200, 16, nestedKeys(500_000)},
	{"PUT 20 MB", http.MethodPut, 20_000_000, 8, 4, nestedKeys(20_000_000)},
	{"GET 20 MB", http.MethodGet, 20_000_000, 8, 4, nestedKeys(20_000_000)},
}

// round returns the requests per second.
func (r mailRow) round(t *testing.T, s *mailSystem, first int, bodies []payload) float64 {
	var next atomic.Int64
	var g errgroup.Group
	began := time.Now()
	for range r.clients {
		g.Go(func() error {
			for i := int(next.Add(1) - 1); i < r.requests; i = int(next.Add(1) - 1) {
				n, err := s.do(t, r.method, r.target(first+i), bodies[i%len(bodies)])
				if err != nil {
					return err
				}
				if r.method == http.MethodGet && r.size > 0 && n != int64(r.size) {
					return fmt.Errorf("%s: %s has %d bytes", s.name, r.target(first+i), n)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	return float64(r.requests) / time.Since(began).Seconds()
}

func (r mailRow) bodies() (list []payload) {
	if r.method != http.MethodPut {
		return []payload{noPayload}
	}
	for i := range min(r.requests, 1+40_000_000/r.size) {
		list = append(list, attachment(r.size, i))
	}
	return list
}

// cpuDuring returns the CPU seconds that each system has used beyond its idle rate.
func cpuDuring(t *testing.T, systems []*mailSystem, work func()) (used []float64, took float64) {
	var before []time.Duration
	began := time.Now()
	for _, s := range systems {
		before = append(before, s.cpu(t))
	}
	work()
	took = time.Since(began).Seconds()
	for i, s := range systems {
		used = append(used, (s.cpu(t)-before[i]).Seconds()-s.idle*took)
	}
	return used, took
}

func startMailSystems(t *testing.T) (systems []*mailSystem) {
	ours := harness.Binary(t)
	for _, c := range []struct {
		name  string
		start func() *mailSystem
	}{
		{"3 OSDs", func() *mailSystem { return pillarboxSystem(t, ours, 3, 1) }},
		{"MinIO", func() *mailSystem { return minioSystem(t) }},
		{"Last release", func() *mailSystem {
			return pillarboxSystem(t, harness.ReleasedBinary(t, harness.NewestRelease()), 3, 1)
		}},
		{"9 OSDs", func() *mailSystem { return pillarboxSystem(t, ours, 9, 1) }},
		{"2 gateways", func() *mailSystem { return pillarboxSystem(t, ours, 3, 2) }},
	} {
		if regexp.MustCompile(*mailSystems).MatchString(c.name) {
			s := c.start()
			s.name, s.signer = c.name, signer.NewSigner()
			systems = append(systems, s)
		}
	}
	return systems
}

// TestBenchMailLoad prints the first table of S3 in docs/reference/performance.md. Each cell has the median
// rate, and the CPU milliseconds per request of all of a system's processes, including their background work.
func TestBenchMailLoad(t *testing.T) {
	systems, names := startMailSystems(t), []string{"Request"}
	fill := mailRow{method: http.MethodPut, size: 600, requests: 10 * mailUsers, clients: 16, target: nestedKeys(600)}
	for _, s := range systems {
		fill.round(t, s, 0, fill.bodies())
		names = append(names, s.name)
	}
	time.Sleep(mailSettle)
	idle, took := cpuDuring(t, systems, func() { time.Sleep(10 * time.Second) })
	for i, s := range systems {
		s.idle = idle[i] / took
		t.Logf("%s uses %.1f %% of a core while idle", s.name, 100*s.idle)
	}
	t.Logf("| %s |", strings.Join(names, " | "))
	for _, r := range mailLoad {
		if !regexp.MustCompile(*mailRows).MatchString(r.name) {
			continue
		}
		r.requests = max(r.clients, int(float64(r.requests)**mailScale))
		bodies, rates := r.bodies(), make([][]float64, len(systems))
		used, _ := cpuDuring(t, systems, func() {
			for round := range mailRounds {
				for i, s := range systems {
					rates[i] = append(rates[i], r.round(t, s, round*r.requests, bodies))
				}
			}
			if r.method != http.MethodGet {
				time.Sleep(mailSettle)
			}
		})
		cells := []string{r.name}
		for i := range systems {
			slices.Sort(rates[i])
			cells = append(cells, fmt.Sprintf("%.1f (%.2f)", rates[i][mailRounds/2], 1000*used[i]/float64(mailRounds*r.requests)))
		}
		t.Logf("| %s |", strings.Join(cells, " | "))
	}
}
