package mailimport

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func bytesRead(t *testing.T) (n int64) {
	text, err := os.ReadFile("/proc/self/io")
	must(t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d", &n)
	must(t, err)
	return n
}

func twoUsers(t *testing.T) (src, dst string) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	src, dst = t.TempDir(), t.TempDir()
	for _, name := range []string{"a/cur/1", "a/new/2", "a/tmp/3", "b/cur/1", "b/new/2", "b/tmp/3"} {
		put(t, src+"/example.org/"+name, strings.Repeat("x", 1<<20))
	}
	return src, dst
}

func TestLastPassReadsOnlyChanges(t *testing.T) {
	src, dst := twoUsers(t)
	time.Sleep(1100 * time.Millisecond) // younger files are verified again
	put(t, dst+"/example.org/a/cur/4", "in the way")
	put(t, src+"/example.org/a/cur/4", "mail")
	if _, err := Run(t.Context(), Defaults(src, dst)); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	must(t, os.Remove(dst+"/example.org/a/cur/4"))
	before := bytesRead(t)
	if imported(t, Defaults(src, dst)); bytesRead(t)-before > 1<<19 {
		t.Errorf("the second pass read %d bytes", bytesRead(t)-before)
	}
	for _, path := range []string{src + "/example.org/b/cur/1", dst + "/example.org/b/new/2"} {
		info, err := os.Stat(path)
		must(t, err)
		put(t, path, strings.Repeat("y", 1<<20))
		must(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
	}
	if rep, _ := Run(t.Context(), Defaults(src, dst)); rep.Mismatches != 2 {
		t.Errorf("found %d of 2 changes in place", rep.Mismatches)
	}
}

func TestLastPassForOneUser(t *testing.T) {
	src, dst := twoUsers(t)
	imported(t, Defaults(src, dst))
	must(t, errors.Join(os.Rename(src+"/example.org/a/new/2", src+"/example.org/a/cur/2:2,S"), os.Remove(src+"/example.org/b/cur/1")))
	o := Defaults(src+"/example.org/a", dst+"/example.org/a")
	o.Delete = true
	if rep := imported(t, o); rep.Deleted+rep.Copied != 0 || unix.Access(dst+"/example.org/a/cur/2:2,S", unix.F_OK) != nil || unix.Access(dst+"/example.org/b/cur/1", unix.F_OK) != nil {
		t.Errorf("%+v", rep)
	}
}

func TestSpaceCountsLinksInOtherAccounts(t *testing.T) {
	src, dst := twoUsers(t)
	must(t, unix.Mount("tmpfs", dst, "tmpfs", 0, "size=7m"))
	defer func() { must(t, unix.Unmount(dst, 0)) }()
	must(t, errors.Join(os.Link(src+"/example.org/a/cur/1", src+"/example.org/b/cur/5"), os.Link(src+"/example.org/a/new/2", src+"/example.org/b/cur/6")))
	o := Defaults(src, dst)
	o.Store = Store{Point: dst, Depth: 2}
	for range 2 {
		if rep, err := Run(t.Context(), o); !errors.Is(err, unix.ENOSPC) || rep.Copied > 0 {
			t.Errorf("%v after %d files", err, rep.Copied)
		}
	}
}

func TestMHFolderGetsANotice(t *testing.T) {
	src := t.TempDir()
	for _, name := range []string{"1", "2"} {
		put(t, src+"/inbox/"+name, "From bob@example.org Tue Mar  5 10:00:00 2024\nFrom: bob\nSubject: s\n\ntext\n")
	}
	if rep := imported(t, options(t, src, t.TempDir())); !strings.Contains(fmt.Sprint(rep.Notices), "MH folder") {
		t.Errorf("notices: %v", rep.Notices)
	}
}

func TestOlderCopyInTheDestinationIsReported(t *testing.T) {
	src, dst := t.TempDir(), t.TempDir()
	for _, name := range []string{"cur/1:2,S", "new/3", "tmp/x"} {
		put(t, src+"/a/Maildir/"+name, "text "+uniqueName(name))
	}
	for _, name := range []string{"new/1", "new/2", ".Gone/cur/4", ".Gone/new/5"} {
		put(t, dst+"/a/Maildir/"+name, "text "+uniqueName(name))
	}
	o := options(t, src, dst)
	o.Delete = true
	rep, err := Run(t.Context(), o)
	notices := fmt.Sprint(rep.Notices)
	if err != nil || rep.Moved != 1 || unix.Access(dst+"/a/Maildir/new/1", unix.F_OK) == nil {
		t.Errorf("the older copy has not got the source's flags: %v, %+v", err, rep)
	}
	if !strings.Contains(notices, "1 extra message") || !strings.Contains(notices, ".Gone") {
		t.Errorf("the notices omit deleted mail: %s", notices)
	}
	must(t, unix.Access(dst+"/a/Maildir/new/2", unix.F_OK))
	put(t, dst+"/a/Maildir/new/1", "text")
	if rep, err := Run(t.Context(), o); !errors.Is(err, ErrMismatch) || !strings.Contains(fmt.Sprint(rep.Errors), "new/1: is an extra copy") {
		t.Errorf("a duplicate is no difference: %v, %+v", err, rep)
	}
}

func TestHashedHomesGetAWarning(t *testing.T) {
	src, dst := t.TempDir(), t.TempDir()
	for _, home := range []string{"ann", "ben", "cay", "0/dan"} {
		put(t, src+"/example.org/"+home+"/Maildir/cur/1", "text")
		put(t, src+"/example.org/"+home+"/Maildir/new/2", "text")
	}
	for _, hashed := range []bool{false, true} {
		list := Store{Point: dst, Depth: 2, Hashed: hashed}.Misfits(src, dst)
		if strings.Contains(fmt.Sprint(list), "hashed-homes enable") == hashed || hashed && len(list) > 0 {
			t.Errorf("with hashed homes %v: %v", hashed, list)
		}
	}
}
