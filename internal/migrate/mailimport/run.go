package mailimport

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/onmount"
)

// run is one import.
type run struct {
	opt     Options
	j       *journal
	isMount bool            // the destination is a mount point: its attributes are not ours
	split   map[string]bool // rel of hard links that became copies; written between the pools

	lost     reach.Barriers // the directories that keep users from the source, but not from the destination
	narrowed sync.Once

	only string // the part of the source to import; see joinEarlier

	box       mailbox
	stager    stager
	reflagged reflagged
	twins     twins

	// Only the goroutine that walks uses these.
	subscriptions map[string][]string // see subscribeLater; by rel
	to            *onmount.Target     // see target
	swept         map[pathKey]bool    // destination directories
	languages     map[string]language // of each Takeout, by the path of its first mbox

	mu          sync.Mutex // guards what follows
	rep         Report
	current     map[pathKey]bool // paths that the source has
	stage       string
	done, total int64 // bytes
}

// Run imports and reports. The report is there, with what was done so far, also
// with an error; nil only if the import could not begin. ErrFailed and
// ErrMismatch tell that the report's Errors say more.
func Run(ctx context.Context, o Options) (*Report, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	r := &run{opt: o, split: map[string]bool{}, current: map[pathKey]bool{}, subscriptions: map[string][]string{}, swept: map[pathKey]bool{}, languages: map[string]language{}}
	r.rep = Report{Source: o.Src, Destination: o.Dst, Refused: map[string]int{}, Errors: []string{}, Notices: []Notice{}}
	for _, n := range o.Store.Misfits(o.Src, o.Dst) {
		if o.Warn != nil && (!n.Obstacle || !o.Refuse) {
			o.Warn(n)
		} else {
			r.note(n)
		}
	}
	r.only = r.opt.joinEarlier()
	defer func() {
		if r.to != nil {
			r.to.Close()
		}
	}()
	err := r.all(ctx)
	if err == nil && r.rep.Failed > 0 {
		err = ErrFailed
	}
	if err == nil && r.rep.Mismatches > 0 {
		err = ErrMismatch
	}
	if err == nil && !o.DryRun && r.box.way != throughDoveadm {
		err = r.confirm(ctx)
	}
	return &r.rep, err
}

func (r *run) all(ctx context.Context) (err error) {
	if err := r.findMailbox(ctx); err != nil {
		return err
	}
	anchor := r.opt.Dst
	if r.box.way == throughDoveadm { // Dovecot may never create the destination
		anchor = r.box.account
	}
	if r.j, err = readJournal(r.opt.State, r.opt.Src, r.opt.Dst, anchor); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.j.close()) }()
	if r.rep.Resumed = r.j.resumed; r.j.resumed {
		r.rep.Journal = r.opt.State
	}
	clashes, copies := r.newClashes(), newCopyCheck(&r.opt, &r.box, r.j, r.note)
	if err := r.scan(ctx, clashes, copies); err != nil {
		return err
	}
	if r.box.way == throughDoveadm {
		return deliver(ctx, r)
	}
	r.checkMailbox()
	bytes, messages := r.remaining()
	r.checkQuotas(ctx, bytes, messages)
	refusal := r.refuse(cmp.Or(r.box.checkAccountCopy(r.j.resumed), clashes.refusal, r.obstacle(), CheckSpace(r.opt.Dst, bytes+r.rep.SplitBytes)))
	if r.opt.DryRun {
		return cmp.Or(r.previewExtras(ctx), refusal)
	} else if refusal != nil {
		return refusal
	}
	if err := r.beginJournal(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.j.sync()) }()
	if err := copies.recordCodings(); err != nil {
		return err
	}
	if err := r.copy(ctx); err != nil {
		return err
	}
	if err := r.j.sync(); err != nil || r.opt.NoVerify {
		return err
	}
	if r.rep.Failed > 0 {
		// The source may be in use. Verifying the rest now shortens the last pass, which reports the differences.
		defer func(before Report) { r.rep = before }(r.rep)
	}
	r.rep.Mismatches += r.rep.Extra
	return r.verify(ctx)
}

// obstacle returns the first notice for which the import is refused.
func (r *run) obstacle() error {
	i := slices.IndexFunc(r.rep.Notices, func(n Notice) bool { return n.Obstacle })
	if i < 0 || !r.opt.Refuse {
		return nil
	}
	return fmt.Errorf("%q: %s; to import it like this anyway, add --force", r.rep.Notices[i].Path, r.rep.Notices[i].Reason)
}

// refuse says that an error, unless it is nil, has come before any change.
func (r *run) refuse(cause error) error {
	switch {
	case cause == nil:
		return nil
	case r.opt.DryRun:
		return fmt.Errorf("%w: %w", ErrWouldRefuse, cause)
	}
	return fmt.Errorf("nothing was copied: %w", cause)
}

func (r *run) beginJournal() error {
	if err := r.j.begin(r.opt.State, r.opt.Src, r.opt.Dst); err != nil {
		return err
	}
	r.rep.Journal = r.opt.State
	return nil
}

// remaining returns the bytes and the messages of the source that the destination still lacks.
func (r *run) remaining() (bytes, messages int64) {
	bytes = r.rep.Bytes
	for _, f := range r.box.folders {
		messages += f.messages
	}
	bytes, messages = bytes-r.twins.heldBytes, messages-r.twins.heldMessages
	for _, rec := range r.j.known {
		if rec.isFile() {
			bytes, messages = bytes-rec.size, messages-1
		}
	}
	return max(bytes, 0), max(messages, 0)
}

// buffers are one worker's.
type buffers struct {
	w             *bufio.Writer
	copy, compare []byte
}

func newBuffers() *buffers {
	const size = 256 << 10
	return &buffers{w: bufio.NewWriterSize(nil, size), copy: make([]byte, size), compare: make([]byte, size)}
}

// pool hands jobs to workers.
type pool struct {
	g    *errgroup.Group
	ctx  context.Context
	jobs chan func(*buffers) error
}

// workers starts the workers. An error of a job ends all.
func (r *run) workers(ctx context.Context) *pool {
	g, ctx := errgroup.WithContext(ctx)
	p := &pool{g: g, ctx: ctx, jobs: make(chan func(*buffers) error)}
	for range r.opt.Workers {
		g.Go(func() error {
			b := newBuffers()
			for job := range p.jobs {
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				if err := job(b); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return p
}

func (p *pool) do(job func(*buffers) error) error {
	select {
	case p.jobs <- job:
		return nil
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	}
}

// wait ends the workers; err is what the caller met itself.
func (p *pool) wait(err error) error {
	close(p.jobs)
	if e := p.g.Wait(); e != nil {
		return e
	}
	return err
}

// copy brings everything over that is not there.
func (r *run) copy(ctx context.Context) error {
	if err := r.makeDst(); err != nil {
		return err
	}
	r.begin("copy")
	var dirs, links []*entry
	p := r.workers(ctx)
	c := r.newConversion(p, true, func(it *item, b *buffers) error {
		if err := r.twins.moveIntoPlace(it); err != nil {
			return err
		}
		return r.place(it, b, 'F')
	})
	err := p.wait(r.walk(p.ctx, r.failed, r.twins.omitVacated(func(e *entry) error {
		switch e.kind {
		case dirKind:
			dirs = append(dirs, e)
			return r.makeDir(e)
		case fileKind, symlinkKind:
			return p.do(func(b *buffers) error { return r.count(e.bytes(), r.copyEntry(e, b, 'F')) })
		case linkKind:
			links = append(links, e)
		case inboxKind:
			return r.makeInbox(e, p)
		case partsKind:
			return r.soft(r.completeMaildir(e))
		case mboxKind:
			return c.copyMbox(e)
		}
		return nil
	})))
	err = cmp.Or(err, r.stager.flush())
	b := newBuffers()
	for _, e := range links {
		if err == nil {
			err = cmp.Or(r.count(0, r.copyLink(e, b)), context.Cause(ctx))
		}
	}
	if err := cmp.Or(err, r.stager.flush()); err != nil {
		return err
	}
	if err := r.soft(r.subscribe(ctx)); err != nil {
		return err
	}
	if err := r.handleExtras(ctx); err != nil {
		return err
	}
	slices.Reverse(dirs)
	for _, e := range dirs {
		if err := r.soft(r.finishDir(e)); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) makeDst() error {
	if err := r.makeHome(); err != nil {
		return err
	}
	if err := r.box.owner.mkdir(r.opt.Dst); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make the destination: %w", err)
	}
	var dst, up unix.Stat_t
	if err := errors.Join(unix.Stat(r.opt.Dst, &dst), unix.Stat(filepath.Dir(r.opt.Dst), &up)); err != nil {
		return at("stat", r.opt.Dst, err)
	}
	r.isMount = dst.Dev != up.Dev
	if o := r.box.owner; o != nil && r.keepsTop() && !r.isMount && isEmptyDir(r.opt.Dst) {
		if err := r.chown(r.opt.Dst, &entry{st: unix.Stat_t{Uid: o.uid, Gid: o.gid}}); err != nil {
			return err
		}
	}
	return r.closeDst()
}

// keepsTop reports whether the destination does not get the attributes of the source. It is a mount point,
// or a user's Maildir that only receives converted mail.
func (r *run) keepsTop() bool {
	return r.isMount || r.box.owner != nil && r.box.top == r.opt.Dst && r.rep.Mboxes+r.rep.EmlFiles > 0
}

// makeDir makes a directory; an error concerns all in it, so it ends the run.
func (r *run) makeDir(e *entry) error {
	dst := r.dst(e.rel)
	r.j.touch(filepath.Dir(dst))
	if err := r.box.owner.mkdir(dst); err != nil {
		var st unix.Stat_t
		if !errors.Is(err, unix.EEXIST) || unix.Lstat(dst, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return at("make directory", dst, err)
		}
		return r.sweep(dst)
	}
	return nil
}

// sweep removes files that a killed run was writing. Only the first call for a
// directory does so, because later ones would find this run's own files.
func (r *run) sweep(dir string) error {
	if !r.j.resumed || r.swept[keyOf(dir)] {
		return nil
	}
	r.swept[keyOf(dir)] = true
	list, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("find temporary files of an interrupted import: %w", err)
	}
	for _, d := range list {
		if strings.HasPrefix(d.Name(), tempPrefix) && len(d.Name()) == tempLen {
			if err := os.Remove(filepath.Join(dir, d.Name())); err != nil {
				return fmt.Errorf("remove temporary files of an interrupted import: %w", err)
			}
		}
	}
	return nil
}

func (r *run) finishDir(e *entry) error {
	if e.rel == "." && r.keepsTop() {
		return nil
	}
	a, err := e.attrs()
	if err != nil {
		return err
	}
	r.j.touch(r.dst(e.rel))
	return a.apply(r.dst(e.rel), false, r.refused)
}

func (r *run) dst(rel string) string { return filepath.Join(r.opt.Dst, rel) }

// soft notes an error and goes on, unless it is hopeless.
func (r *run) soft(err error) error {
	if err == nil || hopeless(err) || errors.Is(err, context.Canceled) {
		return err
	}
	r.failed(err)
	return nil
}

// count is soft, and moves the progress on.
func (r *run) count(bytes int64, err error) error {
	r.mu.Lock()
	r.done += bytes
	if r.opt.Progress != nil {
		r.opt.Progress(r.stage, r.done, r.total)
	}
	r.mu.Unlock()
	return r.soft(err)
}

func (r *run) begin(stage string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stage, r.done, r.total = stage, 0, r.rep.Bytes
}

func (r *run) failed(err error) {
	r.tally(&r.rep.Failed)
	r.tell(err.Error())
}

func (r *run) tell(s string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.rep.Errors) < maxErrors {
		r.rep.Errors = append(r.rep.Errors, s)
	}
}

// tally adds one to a count of the report.
func (r *run) tally(n *int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*n++
}

// refused counts an attribute that the destination does not take.
func (r *run) refused(name string) {
	r.mu.Lock()
	r.rep.Refused[name]++
	first := r.rep.Refused[name] == 1
	r.mu.Unlock()
	if first && !r.j.refused(name) {
		if err := r.j.add('R', name, "", 0, 0, 0); err != nil {
			r.failed(err)
		}
	}
}
