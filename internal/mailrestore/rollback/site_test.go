package rollback

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/storetest"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

const (
	home  = "/alice"
	inbox = home + "/Maildir"
	vmail = 5000
)

// site is a store in memory with one account, and a backup of it. It needs a synctest bubble.
type site struct {
	*testing.T
	store *storetest.Store
	files direct.Target

	backup   direct.Source
	backedUp time.Time
}

func newSite(t *testing.T) *site {
	s := &site{T: t, store: storetest.New()}
	s.store.KeepTrash()
	s.files.FS = s.open(s.store)
	t.Cleanup(func() { s.close(s.files.FS) })
	s.addAccount(home)
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) open(store *storetest.Store) *cachefs.FS {
	files, err := cachefs.New(store, cachefs.Options{Base: context.Background(), Log: slog.New(slog.DiscardHandler)})
	s.must(err)
	return files
}

func (s *site) close(files *cachefs.FS) {
	if err := files.Close(); err != nil {
		s.Error(err)
	}
}

func (s *site) apply(c objstore.Change) objstore.Result {
	result, err := s.store.Apply(s.Context(), c, objstore.Committed)
	s.must(err)
	return result
}

func (s *site) addAccount(account string) {
	root, name := objstore.VolumeRoot(objstore.RootVolume), path.Base(account)
	vol := s.apply(objstore.ReserveVolume{Parent: root, Name: name}).Attr.Ino.Volume()
	s.apply(objstore.InitVolume{Vol: vol, Parent: root, Mode: objstore.ModeDir | 0o700, Uid: vmail, Gid: vmail})
	s.apply(objstore.AttachVolume{Vol: vol, Parent: root, Name: name})
}

func (s *site) stat(file string) objstore.Attr {
	s.Helper()
	a, err := s.files.Stat(s.Context(), file)
	s.must(err)
	return *cmp.Or(a, new(objstore.Attr))
}

func (s *site) read(file string) string {
	text, err := s.files.Read(s.Context(), file, 1<<20)
	s.must(err)
	return text
}

// walk returns the paths below a directory, parents first.
func (s *site) walk(dir string) (paths []string) {
	s.must(mailmerge.Walk(s.Context(), s.files, dir, func(file string, _ objstore.DirEntry) error {
		paths = append(paths, file)
		return nil
	}))
	return paths
}

func (s *site) mkdir(dir string) {
	s.must(mailmerge.Mkdir(s.Context(), s.files, dir, objstore.Attr{Mode: objstore.ModeDir | 0o700, Uid: vmail, Gid: vmail}))
}

func (s *site) create(file, text string) {
	s.Helper()
	c := objstore.Create{Parent: s.stat(path.Dir(file)).Ino, Name: path.Base(file), Mode: objstore.ModeRegular | 0o600, Uid: vmail, Gid: vmail}
	_, h, err := s.files.FS.Create(s.Context(), c)
	s.must(err)
	s.fill(h, text)
}

// overwrite is a shell's redirection to an existing file.
func (s *site) overwrite(file, text string) {
	s.setAttr(file, objstore.SetAttr{Set: objstore.SetSize})
	h, err := s.files.FS.Open(s.Context(), s.stat(file).Ino)
	s.must(err)
	s.fill(h, text)
}

func (s *site) fill(h *cachefs.Handle, text string) {
	defer h.Release()
	time.Sleep(time.Millisecond)
	_, err := h.Write(s.Context(), []byte(text), 0, cachefs.WriteOptions{})
	s.must(errors.Join(err, h.Fsync(s.Context())))
}

func (s *site) setAttr(file string, c objstore.SetAttr) {
	c.Ino = s.stat(file).Ino
	_, err := s.files.FS.SetAttr(s.Context(), c, false, cachefs.Caller{})
	s.must(err)
}

func (s *site) link(from, to string) {
	s.Helper()
	_, err := s.files.FS.Link(s.Context(), objstore.Link{Ino: s.stat(from).Ino, Parent: s.stat(path.Dir(to)).Ino, Name: path.Base(to)})
	s.must(err)
}

func (s *site) rename(from, to string) {
	s.Helper()
	s.must(s.files.FS.Rename(s.Context(), objstore.Rename{
		OldParent: s.stat(path.Dir(from)).Ino, OldName: path.Base(from), NewParent: s.stat(path.Dir(to)).Ino, NewName: path.Base(to),
	}))
}

func (s *site) remove(file string) {
	s.Helper()
	a := s.stat(file)
	s.must(s.files.FS.Remove(s.Context(), objstore.Remove{Parent: s.stat(path.Dir(file)).Ino, Name: path.Base(file), Dir: a.IsDir()}))
}

func (s *site) backUp() {
	time.Sleep(time.Second)
	s.backup, s.backedUp = direct.Source{FS: s.open(s.store.Clone())}, time.Now()
	s.Cleanup(func() { s.close(s.backup.FS) })
	time.Sleep(time.Second)
}

func (s *site) mount() *merge.Mount {
	return merge.New(home, keepingAtimes{s.files}, source{Source: direct.Source{FS: s.files.FS}, store: s.store})
}

func (s *site) rollBack(ctx context.Context, dryRun bool) (Result, error) {
	top, err := direct.Target{FS: s.backup.FS}.Stat(ctx, home)
	s.must(err)
	m := s.mount()
	a := &Account{
		Options: Options{At: s.backedUp, AsOf: s.backedUp, DryRun: dryRun, Progress: func(int64, int64) {}},
		Mount:   m, Sequence: m.NewSequence(dryRun, ""), Source: onlyMaildir{},
		Snapshot: &snapshot.Snapshot{Source: s.backup, Top: top.Ino, Owner: mailmerge.OwnerOf(home, *top, nil)},
	}
	if _, err := a.Snapshot.Locate(ctx, m, home); err != nil {
		return Result{}, err
	} else if err := a.Check(ctx); err != nil {
		return Result{}, err
	}
	err = a.Run(ctx)
	return a.Result, err
}

// crashIn ends a rollback after some changes, as the death of its host would.
func (s *site) crashIn(changes int64) {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	var made atomic.Int64
	s.store.FailWith(func(op string, _ any) error {
		if op == "Apply" && made.Add(1) > changes {
			cancel()
		}
		return ctx.Err()
	})
	_, _ = s.rollBack(ctx, false) // it may have finished
	_ = s.files.FS.Close()        // it may fail too
	s.store.FailWith(nil)
	s.files.FS = s.open(s.store)
}

// keepingAtimes gives a copy the atime of its original, as a restore through a mount does.
type keepingAtimes struct{ direct.Target }

func (k keepingAtimes) Change(ctx context.Context, path string, fn func(mailmerge.Dir) error) error {
	return k.Target.Change(ctx, path, func(dir mailmerge.Dir) error { return fn(atimeDir{dir, k.FS}) })
}

type atimeDir struct {
	mailmerge.Dir
	files *cachefs.FS
}

func (d atimeDir) Stage(ctx context.Context, name string, like objstore.Attr) (mailmerge.NewFile, error) {
	f, err := d.Dir.Stage(ctx, name, like)
	if err != nil {
		return nil, err
	}
	ino, _ := f.Ino() // it cannot fail
	_, err = d.files.SetAttr(ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetAtime, Atime: like.Atime}, false, cachefs.Caller{})
	return f, err
}

// onlyMaildir is the Source of an account that exists, and has no dbox and no sessions.
type onlyMaildir struct{ Source }

func (onlyMaildir) Unfinished() bool                     { return false }
func (onlyMaildir) CheckNotErased(context.Context) error { return nil }
func (onlyMaildir) EndSessions(context.Context) error    { return nil }

// source implements merge.Source, for a store without holds, keys and quotas.
type source struct {
	direct.Source
	store *storetest.Store
}

func (s source) List(_ context.Context, vol objstore.VolumeID, after objstore.TrashID) ([]objstore.TrashEntry, error) {
	return s.store.Trash(vol, after)
}

func (s source) Stat(ctx context.Context, ino objstore.Ino) (merge.Inode, error) {
	a, err := s.store.GetAttr(ctx, ino)
	if err != nil {
		return merge.Inode{}, err
	}
	changes, err := s.Changes(ctx, a)
	return merge.Inode{Attr: a, Changes: changes, PreservedSince: objstore.AlwaysPreserved}, err
}

func (s source) CopyXattrs(ctx context.Context, from, to objstore.Ino) error {
	value, err := s.store.GetXattr(ctx, from, objstore.OverwriteAttr)
	if err != nil {
		return err
	}
	return s.FS.SetXattr(ctx, objstore.SetXattr{Ino: to, Name: objstore.OverwriteAttr, Value: value})
}

func (s source) Remove(ctx context.Context, vol objstore.VolumeID, ids []objstore.TrashID) error {
	_, err := s.store.Apply(ctx, objstore.EmptyTrash{Vol: vol, Entries: ids}, objstore.Committed)
	return err
}

func (s source) PathOf(ctx context.Context, dir objstore.Ino) (string, error) {
	return s.FS.PathOf(ctx, dir)
}

func (source) MayHaveDamage(context.Context) bool                          { return false }
func (source) WasRestored(context.Context, objstore.TrashID) (bool, error) { return false, nil }
func (source) Quotas(context.Context, objstore.Ino) (merge.Quotas, error)  { return merge.Quotas{}, nil }
func (source) Record(context.Context, error, audit.Command, ...string)     {}
func (source) MarkRestored(context.Context, objstore.TrashID) error        { return errors.ErrUnsupported }
func (source) SetKey(context.Context, objstore.VolumeID, []byte) error     { return errors.ErrUnsupported }
func (source) SetQuota(context.Context, quota.Dir, quota.Amount) error     { return errors.ErrUnsupported }
