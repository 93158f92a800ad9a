package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// witnessBench is two servers and a witness, with one Maildir.
type witnessBench struct {
	*harness.Servers
	b             *testing.B
	line          *harness.DelayLine
	mail, maildir string
	set           []mailset.Message
	delivered     int
}

func newWitnessBench(b *testing.B) *witnessBench {
	w := &witnessBench{Servers: harness.NewServers(b, b.TempDir()), b: b}
	w.line = w.Net.AddDistantHost("w")
	w.Found("a")
	w.AddMonitor("b")
	w.AddMonitor("w")
	w.AddOSD("a")
	w.AddOSD("b")
	w.AddOSD("w", "--witness")
	w.AwaitHealth("a")
	w.mail = w.Mount("a")
	w.maildir = w.mail + "/example.org/alice"
	var err error
	w.set, err = mailset.Load()
	if err = errors.Join(err, os.MkdirAll(w.maildir+"/tmp", 0o755), os.Mkdir(w.maildir+"/new", 0o755)); err != nil {
		b.Fatal(err)
	}
	return w
}

func (w *witnessBench) next() []byte { return w.set[w.delivered*7%len(w.set)].Raw }

// deliver stores a message with the syncs of a mail server.
func (w *witnessBench) deliver(body []byte) time.Duration {
	w.delivered++
	began, tmp := time.Now(), fmt.Sprint(w.maildir, "/tmp/", w.delivered)
	sync := func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	}
	if err := errors.Join(os.WriteFile(tmp, body, 0o600), sync(tmp), os.Rename(tmp, fmt.Sprint(w.maildir, "/new/", w.delivered)), sync(w.maildir+"/new")); err != nil {
		w.b.Fatal(err)
	}
	return time.Since(began)
}

// BenchmarkWitnessDelay compares the median delivery with and without 30 ms of round-trip
// time to the witness, in alternating rounds.
func BenchmarkWitnessDelay(b *testing.B) {
	w := newWitnessBench(b)
	var times [2][]time.Duration
	for b.Loop() {
		for i, delay := range []time.Duration{0, 30 * time.Millisecond} {
			w.line.SetRoundTrip(delay)
			for range 100 {
				times[i] = append(times[i], w.deliver(w.next()))
			}
		}
	}
	median := func(d []time.Duration) float64 { slices.Sort(d); return d[len(d)/2].Seconds() * 1000 }
	b.ReportMetric(median(times[0]), "near-ms")
	b.ReportMetric(median(times[1])/median(times[0]), "far/near")
}

// BenchmarkWitnessSpace compares the disk space that mail adds to the witness and to a server.
// Incompressible attachments are 80% of the bytes.
func BenchmarkWitnessSpace(b *testing.B) {
	w := newWitnessBench(b)
	use := func(machine string) (bytes float64) {
		for _, dir := range []string{"chunks", "db"} { // the WAL does not grow with the store
			_ = filepath.WalkDir(w.Path(machine, "osd/osd/"+dir), func(path string, _ fs.DirEntry, _ error) error {
				var st syscall.Stat_t
				if syscall.Lstat(path, &st) == nil { // the OSD may have removed it
					bytes += float64(st.Blocks * 512)
				}
				return nil
			})
		}
		return bytes
	}
	settle := func() (witness, server float64) { // flushes and compaction run in the background
		time.Sleep(time.Minute)
		return use("w"), use("a")
	}
	attachment := make([]byte, 1<<20)
	random, owed := harness.Rand(b), 0
	for i := range attachment {
		attachment[i] = byte(random.Uint32())
	}
	for b.Loop() {
		for range 4000 {
			body := w.next()
			if owed += 4 * len(body); owed >= len(attachment) {
				owed -= len(attachment)
				body = slices.Concat(body, attachment)
			}
			w.deliver(body)
		}
	}
	witness, server := settle()
	b.ReportMetric(witness/server, "recent-witness/server")
	b.ReportMetric(witness/float64(w.delivered), "recent-B/message")
	w.Run("a", "tier", "set", w.mail, "data", "1s")
	settle()
	witness, server = settle()
	b.ReportMetric(witness/server, "old-witness/server")
	b.ReportMetric(witness/float64(w.delivered), "old-B/message")
}
