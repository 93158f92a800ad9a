package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

const (
	domainName = "example.org"
	logName    = "dovecot.index.log"
)

var (
	rootDir = objstore.VolumeRoot(objstore.RootVolume)

	errLockTimeout = fmt.Errorf("the lock was not granted in time: %w", objstore.Unavailable)
)

func (s *simulation) createAccounts() {
	p := s.startProcess("client.setup", stack.Options{DirSync: true})
	if s.cfg.Encrypt {
		s.must("enable encryption", p.stack.Load().Store.Encrypt(s.ctx))
	}
	mkdir := func(dir objstore.Ino, name string) objstore.Ino {
		ino, err := p.mkdir(dir, name)
		s.must("create "+name, err)
		return ino
	}
	s.model.domain = mkdir(rootDir, domainName)
	for i := range s.cfg.Accounts {
		a := &account{name: fmt.Sprint("user", i)}
		a.root = mkdir(s.model.domain, a.name)
		a.tmp, a.new, a.cur = mkdir(a.root, "tmp"), mkdir(a.root, "new"), mkdir(a.root, "cur")
		f, err := p.create(entry{a.root, logName})
		s.must("create a log file", err)
		s.must("close a log file", f.close())
		a.log = f.ino
		s.model.accounts = append(s.model.accounts, a)
	}
	if s.cfg.Quota {
		s.must("set the quotas", s.setQuotas(p, quota.Amount{Files: 25, Bytes: 1 << 20}, quota.Amount{Bytes: 4 << 20}))
	}
	s.must("stop "+p.name, p.close())
}

// setQuotas limits the first account and the domain.
func (s *simulation) setQuotas(p *process, account, domain quota.Amount) error {
	return p.call(func(ctx context.Context, _ *cachefs.FS) error {
		store := p.stack.Load().Store
		return errors.Join(quota.Set(ctx, store, s.model.accounts[0].root, account), quota.Set(ctx, store, s.model.domain, domain))
	})
}

// activity is an operation that is starting.
type activity struct {
	host      int
	account   *account
	delegated bool // its mount may acknowledge changes that no OSD has seen
}

// worker is a mail server process.
type worker struct {
	sim   *simulation
	model *model
	proc  *process
	owner uint64 // of its locks
	name  string
	rng   *rand.Rand
	ids   int

	listings int
}

func (s *simulation) newWorker(p *process, number int) *worker {
	name := fmt.Sprintf("%s.%d", strings.TrimPrefix(p.name, "client."), number)
	return &worker{sim: s, model: s.model, proc: p, owner: uint64(number) + 1, name: name, rng: stream(s.opt.Seed, name)}
}

// nextID returns a name of which no other is a prefix.
func (w *worker) nextID() string {
	w.ids++
	return fmt.Sprintf("%04d.%s", w.ids, w.name)
}

// operation returns what it did, for the trace.
type operation struct {
	name string
	run  func(*worker, *account, *rand.Rand) (string, error)
}

var (
	deliverOp = operation{"deliver", (*worker).deliver}
	copyOp    = operation{"copy", (*worker).copyMessage}
	putOp     = operation{"put", (*worker).put}
	appendOp  = operation{"append", (*worker).appendRecord}
	changeOp  = operation{"change", (*worker).change}
	readOp    = operation{"read", (*worker).read}
	listOp    = operation{"list", (*worker).list}
	accountOp = operation{"create and remove an account", (*worker).churnAccount}

	operationMix = []operation{
		deliverOp, deliverOp, deliverOp, deliverOp, copyOp, putOp, appendOp, appendOp, appendOp, appendOp,
		changeOp, changeOp, changeOp, changeOp, changeOp, changeOp, readOp, readOp, readOp, listOp, accountOp,
	}
)

// burst makes some operations in one account, and rests. Each host's own account changes
// every 20 seconds, so that delegations are granted and recalled.
func (w *worker) burst(host int) {
	accounts := w.model.accounts
	a, own := pick(w.rng, accounts...), host+int(time.Since(w.sim.trace.start)/(20*time.Second))
	if chance(w.rng, w.sim.cfg.Affinity) {
		a = accounts[own%len(accounts)]
	}
	for range 1 + w.rng.IntN(8) {
		select {
		case w.sim.activity <- activity{host, a, w.proc.delegated(a.volume())}:
		default:
		}
		_ = w.do(pick(w.rng, operationMix...), a) // the model has judged the error
		time.Sleep(upTo(w.rng, 0, time.Millisecond, 20*time.Millisecond))
	}
	time.Sleep(upTo(w.rng, 100*time.Millisecond, time.Duration(w.sim.cfg.Workers)*2*time.Second))
}

// do runs an operation, and ends the run if it fails in a way that no fault explains.
func (w *worker) do(op operation, a *account) error {
	by := originOf(w.proc, a)
	did, err := op.run(w, a, rand.New(rand.NewPCG(w.rng.Uint64(), 0)))
	if err == nil {
		w.sim.trace.add(opEvent, "%s: %s %s", w.name, op.name, did)
		w.sim.trace.count("operation: " + op.name)
		return nil
	}
	w.sim.trace.add(opEvent, "%s: %s %s: %v", w.name, op.name, did, err)
	w.sim.trace.count("failed operations")
	if !w.sim.explained(err) && (!objstore.Gone(err) || !by.reportedLoss()) {
		subject, _, _ := strings.Cut(did, " ")
		w.sim.fail(subject, "%s: %s %s: unexpected error: %v", w.name, op.name, did, err)
	}
	return err
}

// explained reports whether an error is one that an outage or a limit may cause.
func (s *simulation) explained(err error) bool {
	return s.cfg.isOutage(err) ||
		errors.Is(err, objstore.Quota) && s.cfg.Quota || errors.Is(err, objstore.NoSpace) && s.diskFilled.Load()
}

// hesitate sometimes delays a worker in the middle of an operation, even beyond a lease.
func hesitate(r *rand.Rand) {
	if chance(r, 0.04) {
		time.Sleep(upTo(r, 10*time.Millisecond, 200*time.Millisecond, time.Second, 12*time.Second))
	}
}

// messageSize covers inline, resident and pooled bodies, and rarely a background upload.
func messageSize(r *rand.Rand) int {
	if chance(r, 0.002) {
		return objstore.ChunkSize + r.IntN(1<<17)
	}
	return 8 + r.IntN(pick(r, 500, 500, 4<<10, 4<<10, 4<<10, 16<<10, 70<<10, 200<<10))
}

// deliver stores a message as Postfix does, with fsync and link, or as Dovecot does, with
// rename and an fsync of the directory.
func (w *worker) deliver(a *account, r *rand.Rand) (string, error) {
	p, by, syncDir := w.proc, originOf(w.proc, a), w.proc.openDir(a.new)
	msg := w.model.addMessage(a, w.nextID(), content(r, messageSize(r)), delivered+1+stage(r.IntN(5)))
	defer w.model.release(msg)
	postfix := chance(r, 0.5)
	fsync, tmp := postfix || chance(r, 0.6), entry{a.tmp, msg.id}
	f, err := w.createMessage(msg, tmp)
	if err == nil {
		err = w.writeMessage(msg, f, fsync, r)
	}
	did := fmt.Sprintf("%s to %s (inode %v, %d bytes, link %t, fsync %t)", msg.id, a.name, msg.ino, len(msg.body), postfix, fsync)
	if err != nil {
		return did, err
	}
	if postfix {
		if err := w.advance(msg, delivered, func() error { return p.link(msg.ino, msg.entry(delivered)) }); err != nil {
			return did, err
		}
		w.model.acknowledge(msg, delivered, by)
		w.model.synced(msg)
		return did, p.remove(tmp, false)
	}
	if err := w.advance(msg, delivered, func() error { return p.rename(tmp, msg.entry(delivered)) }); err != nil {
		return did, err
	}
	w.model.acknowledge(msg, delivered, by)
	w.model.synced(msg)
	hesitate(r)
	return did, syncDir()
}

// copyMessage stores a message as cp does: under its final name, and without a sync.
func (w *worker) copyMessage(a *account, r *rand.Rand) (string, error) {
	by := originOf(w.proc, a)
	msg := w.model.addMessage(a, w.nextID(), content(r, messageSize(r)), delivered+1+stage(r.IntN(5)))
	defer w.model.release(msg)
	var f *file
	err := w.advance(msg, delivered, func() (err error) {
		f, err = w.createMessage(msg, msg.entry(delivered))
		return err
	})
	if err == nil {
		w.model.acknowledge(msg, delivered, by)
		err = w.writeMessage(msg, f, false, r)
	}
	if err == nil {
		w.model.synced(msg)
	}
	return fmt.Sprintf("%s to %s (inode %v, %d bytes)", msg.id, a.name, msg.ino, len(msg.body)), err
}

// put stores a message in one change, as a gateway stores a small object.
func (w *worker) put(a *account, r *rand.Rand) (string, error) {
	by, newest := originOf(w.proc, a), w.model.newest(a)
	msg := w.model.addMessage(a, w.nextID(), content(r, min(messageSize(r), objstore.ResidentMax)), delivered+1+stage(r.IntN(5)))
	defer w.model.release(msg)
	w.model.update(func() { msg.complete = true }) // it never has a name without its body
	var res objstore.Result
	err := w.advance(msg, delivered, func() error {
		return w.proc.call(func(ctx context.Context, fs *cachefs.FS) (err error) {
			c := objstore.PutFile{Path: msg.path(delivered), Mode: 0o600, Mtime: time.Now().UnixNano()}
			res, err = cachefs.PutFile(ctx, fs, c, msg.body)
			return err
		})
	})
	if err == nil {
		w.model.created(msg, w.proc, res.Attr.Ino, newest)
		w.model.acknowledge(msg, delivered, by)
		w.model.synced(msg)
	}
	return fmt.Sprintf("%s to %s (inode %v, %d bytes)", msg.id, a.name, res.Attr.Ino, len(msg.body)), err
}

// expunge sometimes tries one change first, as a gateway does. That refuses a message whose temporary name is left.
func (w *worker) expunge(msg *message, at stage, r *rand.Rand) (committed bool, _ error) {
	if chance(r, 0.3) {
		path := msg.path(at)
		path.Existing = objstore.AnyFile
		err := w.proc.call(func(ctx context.Context, fs *cachefs.FS) error {
			_, err := cachefs.RemoveFile(ctx, fs, objstore.RemoveFile{Path: path})
			return err
		})
		if !errors.Is(err, objstore.Exist) {
			return true, err
		}
	}
	return false, w.proc.remove(msg.entry(at), false)
}

// advance makes the change of names that takes a message to a stage.
func (w *worker) advance(msg *message, to stage, change func() error) error {
	refused, began := w.model.attempt(msg, to), time.Now()
	err := change()
	if err != nil && !w.proc.killed() && time.Since(began) < w.sim.cfg.Timeout {
		refused()
	}
	return err
}

func (w *worker) createMessage(msg *message, name entry) (*file, error) {
	newest := w.model.newest(msg.account)
	f, err := w.proc.create(name)
	if err == nil {
		w.model.created(msg, w.proc, f.ino, newest)
	}
	return f, err
}

// writeMessage also closes the file.
func (w *worker) writeMessage(msg *message, f *file, fsync bool, r *rand.Rand) error {
	cut := r.IntN(len(msg.body))
	_, err := f.write(msg.body[:cut], 0, cachefs.WriteOptions{})
	if hesitate(r); err == nil {
		_, err = f.write(msg.body[cut:], uint64(cut), cachefs.WriteOptions{})
	}
	if err == nil && fsync {
		err = f.fsync()
	}
	if err = errors.Join(err, f.close()); err == nil {
		w.model.update(func() { msg.complete = true })
	}
	return err
}

// find looks a message up under each name that it may have, oldest first, so that a late
// rename cannot hide it.
func (w *worker) find(msg *message) (stage, error) {
	by, found := originOf(w.proc, msg.account), undelivered
	for s := delivered; s < msg.deleted && found == undelivered; s++ {
		e := msg.entry(s)
		attr, err := w.proc.lookup(e.dir, e.name)
		switch {
		case errors.Is(err, objstore.NotFound) && !w.sim.explained(err):
		case err != nil:
			return undelivered, err
		case msg.ino == 0: // its creation returned no result
			w.model.update(func() { msg.ino = attr.Ino })
			found = s
		case attr.Ino != msg.ino || msg.complete && attr.Size != uint64(len(msg.body)):
			w.sim.fail(msg.id, "%s finds %s as inode %v of %d bytes, not inode %v of %d bytes", w.name, e.name, attr.Ino, attr.Size, msg.ino, len(msg.body))
		default:
			found = s
		}
	}
	if by.reportedLoss() {
		return undelivered, fmt.Errorf("changes were lost between two lookups: %w", objstore.Fenced)
	}
	w.model.observed(msg, found, w.proc)
	return found, nil
}

// withMessage calls fn with a message that exists, if there is one.
func (w *worker) withMessage(a *account, r *rand.Rand, fn func(*message, stage) error) (string, error) {
	msg := w.model.claim(a, r)
	if msg == nil {
		return "nothing", nil
	}
	defer w.model.release(msg)
	at, err := w.find(msg)
	pending := msg.possible > at // an earlier change may still take effect
	if err == nil && at != undelivered {
		if err = fn(msg, at); pending && objstore.Gone(err) {
			err = fmt.Errorf("%w, perhaps by an earlier change that failed: %w", err, objstore.Unavailable)
		}
	}
	return fmt.Sprintf("%s at stage %d of %d (durable: %d)", msg.id, at, msg.deleted, msg.durable), err
}

func (w *worker) read(a *account, r *rand.Rand) (string, error) {
	return w.withMessage(a, r, func(msg *message, at stage) error {
		data, err := w.proc.readFile(msg.ino)
		if err == nil {
			w.model.checkBody(msg, msg.complete, data, w.name)
		}
		// The leader knows a message after its first rename.
		if isKnown := msg.complete && min(at, msg.durable) > delivered; err == nil && isKnown && chance(r, 0.4) {
			return w.overwrite(msg, r)
		}
		return err
	})
}

// overwrite writes a part of a message again, with the same bytes. The store cannot know that, so it must preserve the text.
func (w *worker) overwrite(msg *message, r *rand.Rand) error {
	f, err := w.proc.open(msg.ino)
	if err != nil {
		return err
	}
	from := r.IntN(len(msg.body))
	if _, err = f.write(msg.body[from:from+1+r.IntN(len(msg.body)-from)], uint64(from), cachefs.WriteOptions{}); err == nil {
		err = f.fsync()
	}
	if err = errors.Join(err, f.close()); err != nil {
		return err
	}
	var value []byte
	err = w.proc.call(func(ctx context.Context, fs *cachefs.FS) (err error) {
		value, err = fs.GetXattr(ctx, msg.ino, objstore.OverwriteAttr)
		return err
	})
	if err != nil {
		return err
	}
	o, err := objstore.DecodeOverwrite(value)
	if err == nil && (o.Copy.Ino != 0) != (w.sim.cfg.Trash > 0) {
		w.sim.fail(msg.id, "%s has overwritten %s with a trash retention of %v, and the store has recorded %+v", w.name, msg.id, w.sim.cfg.Trash, o)
	}
	if err != nil || o.Copy.Ino == 0 {
		return err
	}
	data, err := w.proc.readFile(o.Copy.Ino)
	if err == nil {
		w.model.checkBody(msg, true, data, w.name+", in the trash,")
	} else if objstore.Gone(err) { // it has expired
		return nil
	}
	return err
}

// change moves a message to its next stage: it sets a flag or expunges the message.
func (w *worker) change(a *account, r *rand.Rand) (string, error) {
	p, by, syncDir := w.proc, originOf(w.proc, a), w.proc.openDir(a.cur)
	return w.withMessage(a, r, func(msg *message, at stage) (err error) {
		committed := false
		err = w.advance(msg, at+1, func() (err error) {
			if at+1 == msg.deleted {
				committed, err = w.expunge(msg, at, r)
				return err
			}
			return p.rename(msg.entry(at), msg.entry(at+1))
		})
		if err != nil {
			return err
		}
		w.model.acknowledge(msg, at+1, by)
		if !w.sim.cfg.DirSync && !committed {
			if chance(r, 0.7) {
				return nil
			}
			hesitate(r)
			err = syncDir()
		}
		if err == nil {
			w.model.synced(msg)
		}
		return err
	})
}

func (w *worker) list(a *account, _ *rand.Rand) (string, error) {
	_, err := w.listMessages(a, false)
	return a.name, err
}

// listMessages lists new and cur. Idle means that nothing changes the account.
func (w *worker) listMessages(a *account, idle bool) (map[entry]*message, error) {
	expected := w.model.expect(a)
	w.listings++
	var names []entry
	for _, dir := range []objstore.Ino{a.new, a.cur} {
		list, err := w.proc.readDir(dir, w.listings%3 != 0) // the kernel does not always ask for attributes
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			names = append(names, entry{dir, e.Name})
		}
	}
	return w.model.checkNames(expected, names, idle, w.name), nil
}

// appendRecord locks the account's log file, checks it, and appends to it.
func (w *worker) appendRecord(a *account, r *rand.Rand) (did string, err error) {
	rec := &record{id: w.nextID(), data: content(r, 8+r.IntN(pick(r, 60, 60, 60, 600, 600, 5000))), by: originOf(w.proc, a)}
	if chance(r, 0.01) {
		rec.data = content(r, objstore.ResidentMax+1)
	}
	var f *file
	if _, err = w.proc.lookup(a.root, logName); err == nil { // a cold lookup prefetches the file
		f, err = w.proc.open(a.log)
	}
	if err == nil {
		err = errors.Join(w.appendLocked(f, a, rec, r), f.unlock(w.owner), f.close())
	}
	w.model.update(func() {
		rec.acked = rec.acked || err == nil
		rec.durable = rec.durable || err == nil && w.sim.cfg.DirSync
		did = fmt.Sprintf("%s/log record %s (offset %d, %d bytes, durable %t)", a.name, rec.id, rec.offset, len(rec.data), rec.durable)
	})
	return did, err
}

func (w *worker) appendLocked(f *file, a *account, rec *record, r *rand.Rand) error {
	if granted, err := f.lock(w.owner, 3*time.Second); err != nil || !granted {
		return cmp.Or(err, errLockTimeout)
	}
	expected := w.model.expect(a)
	data, err := f.readAll()
	if err != nil {
		return err
	}
	w.model.checkLog(expected, data, w.proc, w.name)
	rec.offset = len(data)
	w.model.addRecord(a, rec)
	hesitate(r)
	at, err := f.write(rec.data, uint64(rec.offset), cachefs.WriteOptions{Append: chance(r, 0.5)})
	if err != nil {
		return err
	}
	if at != uint64(rec.offset) {
		w.sim.fail(a.name+"/log", "%s appends at offset %d of %s/log, which had %d bytes under the same lock", w.name, at, a.name, rec.offset)
	}
	if hesitate(r); chance(r, 0.5) {
		return nil
	}
	if err := f.fsync(); err != nil {
		return err
	}
	w.model.update(func() { rec.acked, rec.durable = true, true })
	return nil
}

// churnAccount makes the only changes that span two groups.
func (w *worker) churnAccount(_ *account, r *rand.Rand) (string, error) {
	name := w.nextID()
	if _, err := w.proc.mkdir(w.model.domain, name); err != nil {
		return name, err
	}
	hesitate(r)
	return name, w.proc.remove(entry{w.model.domain, name}, true)
}
