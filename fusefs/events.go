package fusefs

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Nobody who watches a directory with inotify hears of what another host did:
// the kernel tells only of system calls made here. So a process of ours makes
// the call again. It goes through the kernel to this mount, which knows it by the
// thread that it comes from, changes nothing, and answers with what is there
// already: the kernel then tells the watchers. See helper.go for the process, and
// watches.go for whom it is done.

// events has them repeated, one after the other.
type events struct {
	command []string
	point   string
	log     *slog.Logger
	prepare func(*objstore.Event) // runs before each event is repeated
	finish  func(*objstore.Event) // runs afterwards
	rewatch func(context.Context) // runs beside the helper
	gaps    *gaps                 // receives the volumes of lost events
	dev     uint64                // of the mount
	tid     atomic.Uint32         // of the helper's thread; 0: there is none
	now     atomic.Pointer[objstore.Event]
	asked   atomic.Pointer[objstore.Event] // whose directory the kernel has been made to look up

	mu      sync.Mutex // before gaps.mu
	watches watches
	queue   []event
	forced  map[objstore.Ino]chan struct{} // see force; closed when done
	more    chan struct{}
	stop    <-chan struct{}
	cancel  context.CancelFunc // closes stop
	done    chan struct{}
	closed  bool
	going   bool       // between start and pause
	woken   *sync.Cond // on mu; going or closed has been set
}

// event is one that waits since a time.
type event struct {
	objstore.Event
	since time.Time
}

// maxEvents is how many wait at most; the oldest are dropped, and leave gaps.
const maxEvents = 8192

func newEvents(command []string, point string, dev uint64, log *slog.Logger) *events {
	e := &events{command: command, point: point, dev: dev, log: log, more: make(chan struct{}, 1)}
	e.woken = sync.NewCond(&e.mu)
	return e
}

// start has the helper started, once the mount answers.
func (e *events) start() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.closed && !e.going {
		e.going = true
		ctx, cancel := context.WithCancel(context.Background())
		e.stop, e.cancel, e.done = ctx.Done(), cancel, make(chan struct{})
		go e.run(ctx)
		e.woken.Broadcast()
	}
}

// pause ends the helper. Events are queued until the next start.
func (e *events) pause() {
	e.mu.Lock()
	done := e.done
	if e.going {
		e.going = false
		e.cancel()
	}
	e.mu.Unlock()
	if done != nil {
		<-done
	}
}

func (e *events) close() {
	e.mu.Lock()
	e.closed = true
	e.woken.Broadcast()
	e.mu.Unlock()
	e.pause()
}

// add queues an event. One that says the same as the last is dropped.
func (e *events) add(ev objstore.Event) {
	if ev.Kind == objstore.Purged || ev.Kind == objstore.Moved && ev.Ino == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.queue)
	if n > 0 && e.queue[n-1].Event == ev {
		return
	}
	if n >= maxEvents {
		for _, dropped := range e.queue[:n/2] {
			e.lose(dropped.Event)
		}
		e.queue = append(e.queue[:0], e.queue[n/2:]...)
	}
	e.queue = append(e.queue, event{ev, time.Now()})
	if n > 0 && !e.watches.has(ev) {
		return // it waits with the others
	}
	wait.Kick(e.more)
}

// lose records that watches have not received an event.
func (e *events) lose(ev objstore.Event) { e.gaps.add(cmp.Or(ev.Dir, ev.Ino).Volume()) }

// deliveredUntil returns when the oldest queued event arrived, or else the current time.
func (e *events) deliveredUntil() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) > 0 {
		return e.queue[0].since
	}
	return time.Now()
}

// force has the helper repeat a modification of a file next, whether or not it is watched.
// The reply to its SETATTR is the only reliable way to lower the kernel's size. The channel
// is closed afterwards, or at once if no helper runs.
func (e *events) force(ino objstore.Ino) <-chan struct{} {
	done := make(chan struct{})
	if e == nil {
		close(done)
		return done
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.going {
		close(done)
		return done
	}
	if queued := e.forced[ino]; queued != nil {
		return queued
	}
	if e.forced == nil {
		e.forced = map[objstore.Ino]chan struct{}{}
	}
	e.forced[ino] = done
	wait.Kick(e.more)
	return done
}

// forceAcrossPause is force, and waits until a running helper has had some time for it. It
// blocks during a reload, so that the caller's invalidation stays unacknowledged and the
// leader sends it again to the next process.
func (e *events) forceAcrossPause(ino objstore.Ino, limit time.Duration) {
	for e != nil {
		e.mu.Lock()
		for !e.going && !e.closed {
			e.woken.Wait()
		}
		stop, closed := e.stop, e.closed
		e.mu.Unlock()
		if closed {
			return
		}
		select {
		case <-e.force(ino):
		case <-time.After(limit):
		case <-stop:
		}
		select {
		case <-stop: // it may have ended first
		default:
			return
		}
	}
}

// takeForced removes one forced event. The channel is nil if there is none.
func (e *events) takeForced() (objstore.Event, chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for ino, done := range e.forced {
		delete(e.forced, ino)
		return objstore.Event{Kind: objstore.Modified, Ino: ino, Type: objstore.ModeRegular}, done
	}
	return objstore.Event{}, nil
}

// next waits for a forced event, or one that somebody may watch for.
func (e *events) next() (ev objstore.Event, forced chan struct{}, ok bool) {
	for {
		select {
		case <-e.stop:
			return ev, nil, false
		default:
		}
		if ev, forced := e.takeForced(); forced != nil {
			return ev, forced, true
		}
		ev, ok, look := e.take()
		if ok {
			return ev, nil, true
		}
		select {
		case <-look:
			w := lookForWatches(e.dev, maxLooked)
			e.mu.Lock()
			e.watches = w
			e.mu.Unlock()
		case <-e.more:
		case <-e.stop:
			return ev, nil, false
		}
	}
}

// take removes the first event that somebody may watch for, and those that nobody did
// when watches were looked for after them. While there are others, look says when to do
// so again.
func (e *events) take() (ev objstore.Event, ok bool, look <-chan time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) > 0 && time.Since(e.watches.seen) > watchesGood {
		return ev, false, time.After(0)
	}
	unknown := 0 // so many, in front
	for i, q := range e.queue {
		switch {
		case e.watches.has(q.Event):
			rest := e.queue[i+1-unknown:]
			copy(rest, e.queue[:unknown])
			e.queue = rest
			return q.Event, true, nil
		case q.since.After(e.watches.seen):
			e.queue[unknown] = q
			unknown++
		}
	}
	if e.queue = e.queue[:unknown]; unknown == 0 {
		return ev, false, nil
	}
	return ev, false, time.After(time.Until(e.watches.seen.Add(lookEvery)))
}

// run keeps a helper going.
func (e *events) run(ctx context.Context) {
	defer close(e.done)
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() { e.rewatch(ctx) })
	for {
		err := e.serve()
		select {
		case <-e.stop:
			return
		default:
			e.log.Warn("the inotify helper exited; restarting it", "err", err)
		}
		select {
		case <-time.After(time.Second):
		case <-e.stop:
			return
		}
	}
}

// serve runs one helper until it dies or e is closed.
func (e *events) serve() error {
	cmd := exec.Command(e.command[0], append(e.command[1:len(e.command):len(e.command)], e.point)...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true} // a Ctrl-C is not for it
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	defer func() {
		e.tid.Store(0)
		in.Close()
		cmd.Wait()
	}()
	lines := bufio.NewReader(out)
	var tid uint32
	if _, err := fmt.Fscanln(lines, &tid); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	e.tid.Store(tid)
	for {
		ev, forced, ok := e.next()
		if !ok {
			return nil
		}
		e.prepare(&ev)
		e.now.Store(&ev)
		err := e.tell(in, lines, ev)
		e.now.Store(nil)
		e.finish(&ev)
		if err != nil {
			e.lose(ev)
		}
		if forced != nil {
			close(forced)
		}
		if err != nil {
			return err
		}
	}
}

// An order to the helper. Names need not be UTF-8.
type order struct {
	Dev         uint64 // of the mount
	Kind        objstore.EventKind
	Ino         objstore.Ino
	Type        uint32
	Dir, NewDir objstore.Ino
	Name, New   []byte
}

func orderOf(dev uint64, ev objstore.Event) order {
	return order{dev, ev.Kind, ev.Ino, ev.Type, ev.Dir, ev.NewDir, []byte(ev.Name), []byte(ev.NewName)}
}

func (o order) event() objstore.Event {
	return objstore.Event{Kind: o.Kind, Ino: o.Ino, Type: o.Type, Dir: o.Dir, NewDir: o.NewDir, Name: string(o.Name), NewName: string(o.New)}
}

func (e *events) tell(in io.Writer, answers *bufio.Reader, ev objstore.Event) error {
	b, err := json.Marshal(orderOf(e.dev, ev))
	if err != nil {
		return err
	}
	if _, err := in.Write(append(b, '\n')); err != nil {
		return err
	}
	answer, err := answers.ReadString('\n')
	if err != nil {
		return err
	}
	if strings.Contains(answer, syscall.EIO.Error()) || strings.Contains(answer, syscall.EAGAIN.Error()) { // an outage
		e.lose(ev)
	}
	e.log.Debug("told inotify watches", "event", ev.Kind, "dir", ev.Dir, "name", ev.Name, "answer", answer)
	return nil
}

// repeated is the event that a request repeats: nil for everybody's but the helper's.
func (e *events) repeated(in *fuse.InHeader) *objstore.Event {
	if e == nil {
		return nil
	}
	if tid := e.tid.Load(); tid == 0 || in.Pid != tid {
		return nil
	}
	return e.now.Load()
}

// lookupAgain answers the helper's LOOKUP of a name that the event is about: as
// before the event.
func (r *raw) lookupAgain(ev *objstore.Event, in *fuse.InHeader, name string, out *fuse.EntryOut) (st fuse.Status, ok bool) {
	dir := objstore.Ino(in.NodeId)
	first, second := dir == ev.Dir && name == ev.Name, dir == ev.NewDir && name == ev.NewName
	switch {
	case name == ".": // the kernel has no such inode in memory, so nobody watches it
		return fuse.Status(syscall.ESTALE), true
	case ev.Kind == objstore.Created && first, ev.Kind == objstore.Moved && second:
		return fuse.OK, true // without a node: there is no such name
	case first:
		return r.entryAgain(ev, in, out), true
	}
	return 0, false // on the way to a directory whose path the kernel has dropped
}

// renameAgain answers the helper's RENAME. Of a directory, or under a recent delegation, the kernel may have gone
// by a name that it keeps, of another inode by now perhaps, and would keep
// what it makes of it: told that this was stale, it asks for the name first.
func (r *raw) renameAgain(ev *objstore.Event) fuse.Status {
	if (ev.Type == objstore.ModeDir || r.mayKeepNames(ev)) && r.events.asked.Swap(ev) != ev {
		return fuse.Status(syscall.ESTALE)
	}
	return fuse.OK
}

// attrAgain reads the attributes for a reply to the helper.
func (r *raw) attrAgain(in *fuse.InHeader, ino objstore.Ino) (objstore.Attr, error) {
	return r.forceReply(in, ino, false, func() (objstore.Attr, error) { return r.fs.GetAttr(objstore.WithPeek(r.ctx), ino) })
}

// setAttrAgain answers the helper's SETATTR.
func (r *raw) setAttrAgain(in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	a, err := r.attrAgain(&in.InHeader, objstore.Ino(in.NodeId))
	if err != nil {
		return r.status("getattr", in.NodeId, err)
	}
	fillAttr(&a, &out.Attr)
	out.SetTimeout(r.attrTimeout(lent{peek: true}, &a, false))
	return fuse.OK
}

// entryAgain is the entry of what an event is about.
func (r *raw) entryAgain(ev *objstore.Event, in *fuse.InHeader, out *fuse.EntryOut) fuse.Status {
	if ev.Ino.IsVolumeRoot() { // to ask would mean to hear of all that happens there
		r.fillEntry(lent{}, &objstore.Attr{Ino: ev.Ino, Mode: objstore.ModeDir | 0o700, Nlink: 2}, false, out)
		return fuse.OK
	}
	ctx := objstore.WithPeek(r.ctx)
	if ev.Kind == objstore.Created {
		a, err := r.attrAgain(in, ev.Ino)
		if objstore.Gone(err) {
			return fuse.ENOENT // gone since
		}
		if err != nil {
			return r.status("getattr", in.NodeId, err)
		}
		r.fillEntry(lent{}, &a, false, out)
		return fuse.OK
	}
	a, err := r.fs.GetAttr(ctx, ev.Ino)
	switch {
	case err == nil:
		r.publish(ctx, in.Pid, &a)
	case r.handles.size(ev.Ino) != nil: // invented attributes would truncate the open file's pages
		return r.status("lookup", in.NodeId, err)
	default:
		a = objstore.Attr{Ino: ev.Ino, Mode: ev.Type, Nlink: 1}
	}
	r.fillEntry(lent{}, &a, false, out)
	return fuse.OK
}
