package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// madeCall is a system call of the stall check, with its result.
type madeCall struct {
	callRequest
	result callResult
	host   *stallHost
	raced  bool // with a rename or chmod above it, while its mount restarted a call
}

func (c *madeCall) succeeded() bool { return c.result.Errno == 0 }

func (c *madeCall) took() time.Duration { return c.result.Ended.Sub(c.result.Began) }

func (c *madeCall) String() string {
	outcome := "ok"
	if !c.succeeded() {
		outcome = unix.ErrnoName(c.result.Errno)
		if c.result.Opened {
			outcome += " after open"
		}
	}
	args := strings.ReplaceAll(strings.TrimSpace(c.Path+" "+c.To), c.host.mail+"/", "")
	if c.Verb == callChmod {
		args += fmt.Sprintf(" %#o", c.Mode)
	}
	return fmt.Sprintf("%s %s on %s at %s took %v: %s", c.Verb, args, c.host.name, c.result.Began.Format(stallClock), c.took().Round(time.Millisecond), outcome)
}

// lossErrors can follow a lost lease. A name is absent if its rename was lost.
var lossErrors = []unix.Errno{unix.EAGAIN, unix.ESTALE, unix.EIO, unix.ENOENT}

// call makes a system call in a caller's process. A local disk could also give the expected errors.
func (r *stallRound) call(who string, h *stallHost, q callRequest, expected ...unix.Errno) *madeCall {
	result, err := r.callers[who].call(q)
	c := &madeCall{callRequest: q, result: result, host: h}
	if err != nil {
		c.result.Errno = unix.ESRCH
	}
	r.journal.Print(c)
	r.count("calls", 1)
	r.judge(func() {
		readWouldBlock := q.Verb == callRead && result.Opened && result.Errno == unix.EAGAIN // programs take it for the end
		switch {
		case err != nil:
			r.violated(endedProcess, "%v: the caller has ended: %v", c, err)
			r.t.FailNow()
		case c.succeeded() || slices.Contains(expected, result.Errno):
		case slices.Contains(lossErrors, result.Errno) && !readWouldBlock:
			r.failed(h, failedCall, c.String())
		default:
			r.violated(wrongResult, "%v", c)
		}
	})
	return c
}

// trackedName leaves out the folder of a path, which may be renamed. The names of one file
// differ in their directory or after a colon.
func trackedName(path string) string {
	return filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path))
}

func trackedFile(path string) string {
	file, _, _ := strings.Cut(filepath.Base(path), ":")
	return file
}

// wantEffects compares the calls for one file, from its creation on, with its names and contents after the round.
func (r *stallRound) wantEffects(calls ...*madeCall) {
	r.judge(func() {
		first, v := calls[0], lostChange
		var changes []nameChange
		var names, history []string
		for _, c := range calls {
			changes, history = append(changes, r.effectOf(c)), append(history, c.String())
			if c.Verb == callRead && c.succeeded() && c.result.Text != first.Text {
				r.violated(wrongResult, "%v: %d wrong bytes", c, len(c.result.Text))
			}
		}
		for name, text := range r.found {
			if trackedFile(name) != trackedFile(first.Path) {
				continue
			}
			if names = append(names, name); first.succeeded() && text != first.Text {
				r.violated(lostChange, "%s has %d wrong bytes instead of the %d of %v", name, len(text), len(first.Text), first)
			}
		}
		if slices.Sort(names); namesFit(changes, names) {
			return
		}
		if changes[len(changes)-1].failed = false; namesFit(changes, names) {
			v = failedButMade
		}
		r.violated(v, "the names are %v after\n\t%s", names, strings.Join(history, "\n\t"))
	})
}

// effectOf applies the durability table of docs/design/consistency.md to a call.
func (r *stallRound) effectOf(c *madeCall) nameChange {
	change, durable := nameChange{failed: !c.succeeded()}, false
	switch c.Verb {
	case callCreate, callMkdir:
		change.adds, durable = trackedName(c.Path), true
	case callLink:
		change.adds, durable = trackedName(c.To), true
	case callRename:
		changesFlags := strings.Contains(filepath.Base(c.To), ":2,")
		change.removes, change.adds, durable = trackedName(c.Path), trackedName(c.To), !changesFlags
	case callUnlink:
		change.removes = trackedName(c.Path)
	}
	if change.failed {
		change.uncertain = c.result.Opened || c.raced
	} else {
		change.uncertain = !durable && r.mayLose(c.host)
	}
	return change
}

// path returns a name in the round's directory of an account.
func (r *stallRound) path(h *stallHost, user, name string) string {
	return filepath.Join(h.home(user), r.dir, name)
}

// readFiles returns the contents of the round's files. Directories count as empty files.
func (r *stallRound) readFiles(h *stallHost) map[string]string {
	found := map[string]string{}
	for _, user := range stallFileUsers {
		err := filepath.WalkDir(r.path(h, user, ""), func(path string, entry fs.DirEntry, err error) error {
			var text []byte
			if err == nil && !entry.IsDir() {
				text, err = os.ReadFile(path)
			}
			found[trackedName(path)] = string(text)
			return err
		})
		if err != nil {
			r.violated(failedCall, "reading the files at %s: %v", time.Now().Format(stallClock), err)
		}
	}
	return found
}

// wantSameFiles finds stale caches, and changes that are made late.
func (r *stallRound) wantSameFiles(h *stallHost, when string) {
	now := r.readFiles(h)
	either := maps.Clone(now)
	maps.Copy(either, r.found)
	for name := range either {
		old, existed := r.found[name]
		if text, exists := now[name]; exists != existed || text != old {
			r.violated(wrongResult, "%s on %s %s: exists %t with %d bytes; earlier on %s: %t with %d", name, h.name, when, exists, len(text), r.other.name, existed, len(old))
		}
	}
}
