package mailstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/iotest"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
)

// site is a Store and a mount of one cluster, with an account for one subtest.
type site struct {
	*mailstore.Store
	admin   string // credentials
	mount   string
	domain  string
	home    string // the account's name in the store
	mounted string // its path in the mount
}

// then is a reader that runs a function and ends.
type then func()

func (f then) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestWithMount(t *testing.T) {
	c := harness.StartCluster(t)
	mount := harness.Start(t, harness.Options{Conf: join(t, c.Conf, "mx")}).Mount
	store := open(t, join(t, c.Conf, "app"), nil)
	for _, sub := range []struct {
		name string
		run  func(*testing.T, context.Context, site)
	}{
		{"fs", testFS}, {"coherence", testCoherence}, {"owners", testOwners}, {"refusals", testRefusals},
		{"symlinks", testSymlinks}, {"xattrs", testXattrs}, {"failed-put", testFailedPut},
		{"concurrency", testConcurrency}, {"first-delivery", testFirstDelivery}, {"deliver", testDeliver}, {"restricted", testRestricted},
	} {
		t.Run(sub.name, func(t *testing.T) {
			home := sub.name + ".test/user"
			ok(t, store.MkdirAll(t.Context(), home, &mailstore.MkdirOptions{Owner: &vmail}))
			sub.run(t, t.Context(), site{store, c.Conf, mount, path.Dir(home), home, mount + "/" + home})
		})
	}
}

func testFS(t *testing.T, ctx context.Context, s site) {
	ok(t, s.MkdirAll(ctx, s.home+"/a/empty", nil))
	want := []string{"user/a/empty", "user/link"}
	for _, size := range []int{0, 1, 600} { // TestFS reads byte by byte
		want = append(want, fmt.Sprint("user/a/", size))
		put(t, s.Store, fmt.Sprint(s.home, "/a/", size), noise(size))
	}
	ok(t, os.Symlink("a/1", s.mounted+"/link"))
	sub, err := fs.Sub(s.FS(ctx), s.domain)
	ok(t, err)
	ok(t, fstest.TestFS(sub, want...))
	ok(t, fstest.TestFS(s.FS(ctx), s.home+"/a/600")) // no other subtest has written yet
}

func testCoherence(t *testing.T, ctx context.Context, s site) {
	name, lib, mnt := s.home+"/file", s.FS(ctx), os.DirFS(s.mount)
	for _, size := range []int{0, 10, 5000, 70_000, 9<<20 + 1} {
		put(t, s.Store, name, noise(size))
		holds(t, mnt, name, noise(size))
		ok(t, os.WriteFile(s.mounted+"/file", []byte(noise(size+1)), 0o600))
		holds(t, lib, name, noise(size+1))
	}

	f, err := s.Open(ctx, name)
	ok(t, err)
	ok(t, os.Remove(s.mounted+"/file"))
	fails(t, errOf(s.Stat(ctx, name)), fs.ErrNotExist)
	across := make([]byte, 100) // a chunk boundary
	ok(t, errOf(f.ReadAt(across, 4<<20-50)))
	equal(t, string(across), noise(9<<20 + 2)[4<<20-50:][:100])
	fails(t, errOf(f.ReadAt(across, -1)), fs.ErrInvalid)
	ok(t, f.Close())
	fails(t, errOf(f.Read(across)), fs.ErrClosed)

	put(t, s.Store, name, "text")
	equal(t, names(t, mnt, s.home), "file")
	ok(t, s.Rename(ctx, name, s.home+"/latin1-\xe9"))
	equal(t, names(t, mnt, s.home), "latin1-\xe9")
	ok(t, os.Rename(s.mounted+"/latin1-\xe9", s.mounted+"/back"))
	equal(t, names(t, lib, s.home), "back")
	ok(t, s.Remove(ctx, s.home+"/back"))
	ok(t, s.Remove(ctx, s.home))
	ok(t, s.Sync(ctx))
	equal(t, names(t, mnt, s.domain), "")
}

func testOwners(t *testing.T, ctx context.Context, s site) {
	other := mailstore.Owner{UID: 7, GID: 8}
	ok(t, s.MkdirAll(ctx, s.home+"/a/b", nil))
	owned(t, s.mounted+"/a/b", fs.ModeDir|0o700, vmail)
	put(t, s.Store, s.home+"/a/b/file", "")
	owned(t, s.mounted+"/a/b/file", 0o600, vmail)
	ok(t, s.Put(ctx, s.home+"/a/b/file", strings.NewReader(""), &mailstore.PutOptions{Mode: 0o664, Owner: &other}))
	owned(t, s.mounted+"/a/b/file", 0o664, other)
	ok(t, s.MkdirAll(ctx, s.home+"/a/c", &mailstore.MkdirOptions{Mode: fs.ModeSetgid | 0o770, Owner: &other}))
	owned(t, s.mounted+"/a/c", fs.ModeDir|fs.ModeSetgid|0o770, other)
	owned(t, s.mounted+"/a", fs.ModeDir|0o700, vmail)
	info, err := s.Stat(ctx, s.home+"/a/c")
	ok(t, err)
	equal(t, info.Mode(), fs.ModeDir|fs.ModeSetgid|0o770)
	equal(t, info.Sys().(*mailstore.Inode).Owner, other)
}

func testRefusals(t *testing.T, ctx context.Context, s site) {
	file, dir, unread := s.home+"/file", s.home+"/dir", iotest.ErrReader(errors.New("the input was read"))
	put(t, s.Store, file, "text")
	ok(t, s.MkdirAll(ctx, dir+"/sub", nil))
	ok(t, s.MkdirAll(ctx, s.domain+"/other", nil))
	ok(t, syscall.Mkfifo(s.mounted+"/fifo", 0o600))
	for name, want := range map[string]error{
		"": fs.ErrInvalid, "/" + file: fs.ErrInvalid, dir + "/": fs.ErrInvalid, dir + "/../x": fs.ErrInvalid,
		dir + "/./x": fs.ErrInvalid, dir + "//x": fs.ErrInvalid, dir + "/a\x00": fs.ErrInvalid,
		dir + "/" + strings.Repeat("x", 256): syscall.ENAMETOOLONG, file + "/x": syscall.ENOTDIR,
	} {
		fails(t, s.Put(ctx, name, unread, nil), want)
		fails(t, errOf(s.Deliver(ctx, name, unread, nil)), want)
		fails(t, errOf(s.Get(ctx, name)), want)
		fails(t, errOf(s.Stat(ctx, name)), want)
		fails(t, errOf(s.List(ctx, name)), want)
		fails(t, s.MkdirAll(ctx, name, nil), want)
		fails(t, s.Remove(ctx, name), want)
		fails(t, s.Rename(ctx, name, dir+"/x"), want)
		fails(t, s.Rename(ctx, file, name), want)
		fails(t, s.SetXattr(ctx, name, "user.a", nil), want)
	}
	equal(t, os.IsNotExist(errOf(s.Get(ctx, dir+"/missing"))), true)
	fails(t, s.Put(ctx, dir+"/missing/x", unread, nil), fs.ErrNotExist)
	fails(t, s.Put(ctx, file, unread, &mailstore.PutOptions{NoReplace: true}), fs.ErrExist)
	fails(t, s.Put(ctx, file, unread, &mailstore.PutOptions{Mode: fs.ModeSetuid | 0o755}), fs.ErrInvalid)
	fails(t, s.Put(ctx, file, nil, nil), fs.ErrInvalid)
	fails(t, s.Put(ctx, dir, unread, nil), syscall.EISDIR)
	fails(t, errOf(s.Get(ctx, dir)), syscall.EISDIR)
	fails(t, errOf(s.Get(ctx, s.home+"/fifo")), fs.ErrInvalid)
	fails(t, errOf(s.List(ctx, file)), syscall.ENOTDIR)
	fails(t, s.MkdirAll(ctx, file, nil), syscall.ENOTDIR)
	fails(t, s.Remove(ctx, "."), fs.ErrInvalid)
	fails(t, s.Remove(ctx, dir), syscall.ENOTEMPTY)
	fails(t, s.Remove(ctx, s.home), syscall.ENOTEMPTY)
	fails(t, s.Rename(ctx, dir+"/missing", file), fs.ErrNotExist)
	fails(t, s.Rename(ctx, file, dir), syscall.EISDIR)
	fails(t, s.Rename(ctx, dir, file), syscall.ENOTDIR)
	fails(t, s.Rename(ctx, dir, dir+"/sub/x"), fs.ErrInvalid)
	fails(t, s.Rename(ctx, file, s.domain+"/other/file"), syscall.EXDEV)
	fails(t, s.Rename(ctx, s.home, dir+"/x"), syscall.EXDEV)
	holds(t, s.FS(ctx), file, "text")
	equal(t, names(t, s.FS(ctx), dir), "sub")
}

func testSymlinks(t *testing.T, ctx context.Context, s site) {
	ok(t, s.MkdirAll(ctx, s.home+"/dir", nil))
	ok(t, s.MkdirAll(ctx, s.domain+"/other", nil))
	put(t, s.Store, s.home+"/file", "text")
	for link, target := range map[string]string{
		"alias": "user", "top": "../..", "user/dir/up": "../file", "user/loop": "loop", "user/broken": "missing",
		"user/absolute": s.mounted + "/file", "user/Maildir": "../other",
	} {
		ok(t, os.Symlink(target, path.Join(s.mount, s.domain, link)))
	}
	holds(t, s.FS(ctx), s.domain+"/alias/dir/up", "text")
	fails(t, errOf(s.Stat(ctx, s.domain+"/top")), fs.ErrPermission)
	fails(t, errOf(s.Get(ctx, s.home+"/loop")), syscall.ELOOP)
	fails(t, errOf(s.Get(ctx, s.home+"/broken")), fs.ErrNotExist)
	fails(t, errOf(s.Get(ctx, s.home+"/absolute")), fs.ErrPermission)
	fails(t, errOf(s.Deliver(ctx, s.home+"/Maildir", strings.NewReader("x"), nil)), fs.ErrPermission)
	equal(t, names(t, s.FS(ctx), s.domain+"/other"), "")

	put(t, s.Store, s.home+"/dir/up", "replaces the link")
	ok(t, s.Remove(ctx, s.domain+"/alias"))
	holds(t, s.FS(ctx), s.home+"/file", "text")
}

func testXattrs(t *testing.T, ctx context.Context, s site) {
	ok(t, s.SetXattr(ctx, s.home, "user.b", []byte("library")))
	buf := make([]byte, 100)
	n, err := unix.Getxattr(s.mounted, "user.b", buf)
	ok(t, err)
	equal(t, string(buf[:n]), "library")
	ok(t, unix.Setxattr(s.mounted, "user.a", []byte("mount"), 0))
	ok(t, unix.Setxattr(s.mounted, "trusted.hidden", nil, 0))
	value, err := s.GetXattr(ctx, s.home, "user.a")
	ok(t, err)
	equal(t, string(value), "mount")
	ok(t, s.SetXattr(ctx, s.home, "user.large", make([]byte, 64<<10)))
	ok(t, s.RemoveXattr(ctx, s.home, "user.large"))
	attrs, err := s.ListXattr(ctx, s.home)
	ok(t, err)
	equal(t, strings.Join(attrs, " "), "user.a user.b")

	fails(t, errOf(s.GetXattr(ctx, s.home, "user.large")), syscall.ENODATA)
	fails(t, s.RemoveXattr(ctx, s.home, "user.large"), syscall.ENODATA)
	fails(t, s.SetXattr(ctx, s.home, "user.large", make([]byte, 64<<10+1)), fs.ErrInvalid)
	fails(t, s.SetXattr(ctx, s.home, "user.", nil), fs.ErrInvalid)
	for _, attr := range []string{"trusted.pillarbox.key", "trusted.pillarbox.s3", "security.capability", "system.posix_acl_access", "plain"} {
		fails(t, s.SetXattr(ctx, s.home, attr, []byte("x")), fs.ErrPermission)
		fails(t, s.RemoveXattr(ctx, s.home, attr), fs.ErrPermission)
		fails(t, errOf(s.GetXattr(ctx, s.home, attr)), fs.ErrPermission)
	}
}

func testFailedPut(t *testing.T, ctx context.Context, s site) {
	name, mnt := s.home+"/file", os.DirFS(s.mount)
	put(t, s.Store, name, "old")
	for _, size := range []int{10, 5 << 20} {
		after := func(r io.Reader) io.Reader { return io.MultiReader(strings.NewReader(noise(size)), r) }
		fails(t, s.Put(ctx, name, after(iotest.ErrReader(io.ErrUnexpectedEOF)), nil), io.ErrUnexpectedEOF)
		short, cancel := context.WithCancel(ctx)
		fails(t, s.Put(short, name, after(then(cancel)), nil), context.Canceled, mailstore.ErrTemporary)
		holds(t, mnt, name, "old")
		equal(t, names(t, mnt, s.home), "file")
	}

	rival := then(func() { ok(t, os.WriteFile(s.mounted+"/lock", []byte("rival"), 0o600)) })
	fails(t, s.Put(ctx, s.home+"/lock", rival, &mailstore.PutOptions{NoReplace: true}), fs.ErrExist)
	holds(t, mnt, s.home+"/lock", "rival")
}

func testConcurrency(t *testing.T, ctx context.Context, s site) {
	const workers = 6
	rounds, name := harness.Scale(8, harness.Soak(25, 100)), s.home+"/shared"
	stores := []*mailstore.Store{s.Store, open(t, s.admin, nil)}
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			store := stores[w%len(stores)]
			for r := range rounds {
				text := noise(1000*w + r)
				_, deliverErr := store.Deliver(ctx, s.domain+"/new-account", strings.NewReader(text), &mailstore.DeliverOptions{Folder: "Lists"})
				putErr := store.Put(ctx, name, strings.NewReader(text), nil)
				got, getErr := store.Get(ctx, name)
				if err := errors.Join(deliverErr, putErr, getErr, store.SetXattr(ctx, s.home, "user.a", got), store.Sync(ctx)); err != nil {
					t.Error(err)
				} else if string(got) != noise(len(got)) {
					t.Errorf("read a mixture of %d bytes", len(got))
				}
			}
		})
	}
	wg.Wait()
	equal(t, len(strings.Fields(names(t, os.DirFS(s.mount), s.domain+"/new-account/.Lists/new"))), workers*rounds)
}

// testFirstDelivery has two clients race to create the same folders.
func testFirstDelivery(t *testing.T, ctx context.Context, s site) {
	const workers = 6
	stores := []*mailstore.Store{s.Store, open(t, s.admin, nil)}
	for round := range harness.Scale(10, harness.Soak(40, 200)) {
		folder := fmt.Sprint("Folder", round)
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				if _, err := stores[w%len(stores)].Deliver(ctx, s.home, strings.NewReader("x"), &mailstore.DeliverOptions{Folder: folder}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		equal(t, len(strings.Fields(names(t, s.FS(ctx), s.home+"/."+folder+"/new"))), workers)
	}
}

func testDeliver(t *testing.T, ctx context.Context, s site) {
	maildir, mnt := s.home+"/Maildir", os.DirFS(s.mount)
	deliver := func(r io.Reader, folder string) (string, error) {
		return s.Deliver(ctx, maildir, r, &mailstore.DeliverOptions{Folder: folder})
	}
	name, err := deliver(strings.NewReader("Subject: a\n"), "inbox")
	ok(t, err)
	if !regexp.MustCompile(`/Maildir/new/\d{10}\.M\d{6}P\d+R[0-9a-f]{16}\.[^/:,]+,S=11$`).MatchString(name) {
		t.Errorf("delivered as %q", name)
	}
	holds(t, mnt, name, "Subject: a\n")
	owned(t, s.mount+"/"+name, 0o600, vmail)
	owned(t, s.mounted+"/Maildir/cur", fs.ModeDir|0o700, vmail)

	fails(t, errOf(deliver(io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrClosedPipe)), "")), io.ErrClosedPipe)
	equal(t, names(t, mnt, maildir+"/new"), path.Base(name))
	equal(t, names(t, mnt, maildir+"/tmp"), "")
	for _, folder := range []string{".", "..", "../x", "a/b", ".Junk", "a..b", "a.", "a\nb"} {
		fails(t, errOf(deliver(strings.NewReader("x"), folder)), fs.ErrInvalid)
	}
	equal(t, names(t, mnt, maildir), "cur new tmp")

	ok(t, os.Chmod(s.mounted+"/Maildir", 0o750))
	name, err = deliver(strings.NewReader("Subject: b\n"), "Archive.2026")
	ok(t, err)
	equal(t, names(t, mnt, maildir+"/.Archive.2026"), "cur maildirfolder new tmp")
	owned(t, s.mounted+"/Maildir/.Archive.2026", fs.ModeDir|0o750, vmail)
	owned(t, s.mount+"/"+name, 0o640, vmail)

	deleteFolder := then(func() { ok(t, os.RemoveAll(s.mounted+"/Maildir/.Junk")) })
	_, err = deliver(deleteFolder, "Junk")
	fails(t, err, mailstore.ErrTemporary)
	equal(t, errors.Is(err, fs.ErrNotExist), false)
}

func testRestricted(t *testing.T, ctx context.Context, s site) {
	ok(t, s.MkdirAll(ctx, "hidden.test/user", nil))
	r := open(t, join(t, s.admin, "tenant", "--dir", "/"+s.domain), nil)
	name, err := r.Deliver(ctx, s.home+"/Maildir", strings.NewReader(noise(100_000)), nil)
	ok(t, err)
	holds(t, r.FS(ctx), name, noise(100_000))
	ok(t, r.MkdirAll(ctx, s.home+"/a", nil))
	equal(t, names(t, r.FS(ctx), "."), s.domain)
	fails(t, errOf(r.Deliver(ctx, "hidden.test/user/Maildir", strings.NewReader("x"), nil)), fs.ErrNotExist)
	fails(t, r.MkdirAll(ctx, s.domain+"/new-account", nil), fs.ErrPermission)
	fails(t, r.Put(ctx, s.domain+"/file", strings.NewReader("x"), nil), fs.ErrPermission)
}
