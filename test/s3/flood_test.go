package s3

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// flood holds clients that send raw requests to the test's gateway.
type flood struct {
	ctx                context.Context
	addr               string
	clients            sync.WaitGroup
	answered, slowDown atomic.Int64
}

// exchange sends a request on a new connection, and reads the response's head if wanted.
// Otherwise it keeps the connection until the flood ends.
func (f *flood) exchange(request []byte, wanted bool) {
	conn, err := (&net.Dialer{}).DialContext(f.ctx, "tcp", f.addr)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(f.ctx, func() { _ = conn.Close() })()
	f.clients.Go(func() { _, _ = conn.Write(request) }) // the gateway may refuse it early
	if !wanted {
		<-f.ctx.Done()
	} else if res, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
		f.answered.Add(1)
		if text, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusServiceUnavailable && strings.Contains(string(text), "Reduce your request rate") {
			f.slowDown.Add(1)
		}
	}
}

func rawRequest(line, headers, body string, missing int) []byte {
	return fmt.Appendf(nil, "%s HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", line, headers, len(body)+missing, body)
}

func peakMemory(t *testing.T, pid int) (mib int) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if _, rest, _ := strings.Cut(string(status), "VmHWM:"); err == nil {
		_, err = fmt.Sscan(rest, &mib)
	}
	if err != nil {
		t.Fatal(err)
	}
	return mib >> 10
}

// With 500 clients that send large documents and 500 that stall, the mount stays within its
// documented memory, delivers mail, and serves another user.
func TestGatewayFlood(t *testing.T) {
	harness.Long(t)
	addr := harness.FreePort(t)
	node := harness.Start(t, harness.Options{Args: []string{"--s3", addr}})
	d := &deployment{t, harness.Binary(t), node.Mount, addr, []string{"--data", node.Data}}
	alice, bob := d.newTenant("alice"), d.newTenant("bob")
	alice.makeBucket("open")
	alice.allow("open", "*")
	bob.makeBucket("private")
	noise := make([]byte, 24<<20)
	for i, r := 0, harness.Rand(t); i < len(noise); i++ {
		noise[i] = byte(r.Uint32())
	}
	d.must(alice.put("open", "large", string(noise)))
	login := alice.asSite().swiftConnection()
	d.must(login.Authenticate(t.Context()))
	token, account := "X-Auth-Token: "+login.AuthToken+"\r\n", "/v1/AUTH_alice"
	fill := func(unit string) string { return strings.Repeat(unit, 2_000_000/len(unit)) }
	var fields strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&fields, "h%d:\r\n", i)
	}
	large := [][]byte{
		rawRequest("POST /private?delete", "", "<Delete>"+fill("<Object/>"), 0),
		rawRequest("POST /open?delete", "", "<Delete>"+fill("<Object/>"), 0),
		rawRequest("POST /open/k?uploadId=1", "", "<CompleteMultipartUpload"+fill(` a=""`), 0),
		rawRequest("PUT /open?cors", "", "<CORSConfiguration>"+fill("<a>"), 0),
		rawRequest("POST /open", "Content-Type: multipart/form-data; boundary=b\r\n", "--b\r\nA: "+fill("a"), 0),
		rawRequest("PUT "+account+"/open/k?multipart-manifest=put", token, "["+fill("{},"), 0),
		rawRequest("GET /open", fields.String(), "", 0),
	}
	stalled := [][]byte{
		rawRequest("POST /open?delete", "", fill(" "), 1),
		rawRequest("PUT /open/k", "", string(noise[:900_000]), 1),
		rawRequest("PUT "+account+"/open/k", token, string(noise[:900_000]), 1),
		rawRequest("GET "+account+"/open/large", token, "", 0),
		[]byte("GET /open HTTP/1.1\r\nA: " + strings.Repeat("a", 30_000)),
	}
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	f := &flood{ctx: ctx, addr: addr}
	defer func() { stop(); f.clients.Wait() }()
	for i := range 500 {
		f.clients.Go(func() { f.exchange(stalled[i%len(stalled)], false) })
		f.clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
				f.exchange(large[i%len(large)], true)
			}
		})
	}
	delivered, began := 0, time.Now()
	for ; (delivered < 50 || f.answered.Load() < 4000) && ctx.Err() == nil; delivered++ {
		d.sh(fmt.Sprintf(`mkdir -p example.org/a/tmp example.org/a/new; cd example.org/a; seq 20000 >tmp/m; sync tmp/m; mv tmp/m new/%d`, delivered))
	}
	harness.Eventually(t, "another user uploads", func() bool { return bob.put("private", "k", "text") == nil })
	peak := peakMemory(t, node.Process().WorkerPid())
	t.Logf("%d deliveries in %v, %d responses, %d of them SlowDown, peak memory %d MiB", delivered, time.Since(began), f.answered.Load(), f.slowDown.Load(), peak)
	if ctx.Err() != nil || f.slowDown.Load() == 0 || peak > 512 {
		t.Errorf("want deliveries during the flood, SlowDown responses and at most 512 MiB")
	}
	stop()
	f.clients.Wait()
	harness.Eventually(t, "the flood's memory is free", func() bool { return newLoad("http://"+addr+"/open").do("PUT", "k", noise[:1<<20]) == nil })
}
