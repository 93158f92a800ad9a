package posix

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"

	"golang.org/x/sys/unix"
)

// dirent is an entry as getdents64(2) returns it.
type dirent struct {
	ino  uint64
	off  int64 // where the next one begins
	typ  byte
	name string
}

// getdents returns what fits a buffer; nothing at the end.
func getdents(t testing.TB, fd, size int) []dirent {
	t.Helper()
	buf := make([]byte, size)
	n, err := unix.Getdents(fd, buf)
	if err != nil {
		t.Fatalf("getdents with %d bytes: %v", size, err)
	}
	var list []dirent
	for b := buf[:n]; len(b) > 0; {
		reclen := binary.NativeEndian.Uint16(b[16:])
		name, _, _ := strings.Cut(string(b[19:reclen]), "\x00")
		list = append(list, dirent{binary.NativeEndian.Uint64(b), int64(binary.NativeEndian.Uint64(b[8:])), b[18], name})
		b = b[reclen:]
	}
	return list
}

// listAll reads on from where the handle is to the end.
func listAll(t testing.TB, fd, size int) []dirent {
	t.Helper()
	var all []dirent
	for {
		list := getdents(t, fd, size)
		if len(list) == 0 {
			return all
		}
		all = append(all, list...)
	}
}

// wantNames checks that a listing holds the dots and every name exactly once.
func wantNames(t testing.TB, what string, list []dirent, names []string) {
	t.Helper()
	seen := map[string]int{}
	for _, e := range list {
		seen[e.name]++
	}
	for _, n := range append([]string{".", ".."}, names...) {
		if seen[n] != 1 {
			t.Errorf("%s: %.40q was listed %d times", what, n, seen[n])
		}
		delete(seen, n)
	}
	for n := range seen {
		t.Errorf("%s: %.40q was listed", what, n)
	}
}

func TestReaddir(t *testing.T) {
	p := newPlace(t)
	p.sub(t, "types and numbers", func(t *testing.T, dir string) {
		types := map[string]byte{"file": unix.DT_REG, "dir": unix.DT_DIR, "full": unix.DT_DIR, "symlink": unix.DT_LNK, "fifo": unix.DT_FIFO,
			"sock": unix.DT_SOCK, "char": unix.DT_CHR, "block": unix.DT_BLK, ".": unix.DT_DIR, "..": unix.DT_DIR}
		for _, kind := range kinds[1:] {
			makeKind(t, kind, dir+"/"+kind)
		}
		must(t, unix.Mknod(dir+"/sock", unix.S_IFSOCK|0o600, 0))
		must(t, unix.Mknod(dir+"/char", unix.S_IFCHR|0o600, 1<<8|3))
		must(t, unix.Mknod(dir+"/block", unix.S_IFBLK|0o600, 1<<8|3))
		for range 2 { // the second time from the kernel's cache
			list := listAll(t, open(t, dir, unix.O_DIRECTORY, 0), 4096)
			want(t, "entries", len(list), len(types))
			for _, e := range list {
				want(t, "type of "+e.name, e.typ, types[e.name])
				want(t, "inode number of "+e.name, e.ino, lstat(t, dir+"/"+e.name).Ino)
			}
		}
		for _, up := range []string{dir + "/dir", dir + "/full/in", p.dir, p.dir + "/..", p.dir + "/../.."} {
			for _, e := range listAll(t, open(t, up, unix.O_DIRECTORY, 0), 4096) {
				want(t, "inode number of "+e.name+" in "+up, e.ino, lstat(t, up+"/"+e.name).Ino)
			}
		}
	})
	p.sub(t, "buffers of all sizes", func(t *testing.T, dir string) {
		var names []string
		for n := 1; n <= 255; n++ {
			names = append(names, strings.Repeat("n", n))
		}
		names = append(names, numbered("file%d", harness.Soak(100, 500))...)
		for _, size := range []int{280, 281, 300, 500, 1023, 4096, 1 << 16, 1 << 20} {
			d := fmt.Sprint(dir, "/", size)
			must(t, os.Mkdir(d, 0o755))
			for _, n := range names {
				must(t, unix.Mknod(d+"/"+n, unix.S_IFREG|0o600, 0))
			}
			for range 2 {
				wantNames(t, fmt.Sprint("buffers of ", size), listAll(t, open(t, d, unix.O_DIRECTORY, 0), size), names)
			}
		}
		_, err := unix.Getdents(open(t, dir, unix.O_DIRECTORY, 0), make([]byte, 16))
		wantErr(t, "a buffer for nothing", err, unix.EINVAL)
		_, err = unix.Getdents(open(t, dir+"/280/n", unix.O_RDONLY, 0), make([]byte, 4096))
		wantErr(t, "a file", err, unix.ENOTDIR)
	})
	p.sub(t, "telldir and seekdir", func(t *testing.T, dir string) {
		names := numbered("file%d", 700)
		for _, n := range names {
			put(t, dir+"/"+n, "")
		}
		fd := open(t, dir, unix.O_DIRECTORY, 0)
		list := listAll(t, fd, 1000)
		wantNames(t, "first", list, names)
		r := rand.New(rand.NewPCG(1, 1))
		for range 300 {
			i := r.IntN(len(list))
			_, err := unix.Seek(fd, list[i].off, unix.SEEK_SET)
			must(t, err)
			rest := getdents(t, fd, 300+r.IntN(3000))
			if i == len(list)-1 {
				want(t, "entries behind the last", len(rest), 0)
				continue
			}
			if len(rest) == 0 || rest[0].name != list[i+1].name {
				t.Fatalf("behind %s comes %v, want %s", list[i].name, rest, list[i+1].name)
			}
		}
		put(t, dir+"/new", "")
		must(t, os.Remove(dir+"/file3"))
		_, err := unix.Seek(fd, 0, unix.SEEK_SET)
		must(t, err)
		now := append(slices.Clone(names), "new")
		now = slices.DeleteFunc(now, func(s string) bool { return s == "file3" })
		wantNames(t, "after rewinddir", listAll(t, fd, 4096), now)
	})
	p.sub(t, "removing what is listed", func(t *testing.T, dir string) {
		for _, n := range numbered("file%d", harness.Soak(2100, 3000)) { // more than two of the client's pages
			must(t, unix.Mknod(dir+"/"+n, unix.S_IFREG|0o600, 0))
		}
		fd := open(t, dir, unix.O_DIRECTORY, 0)
		for {
			list := getdents(t, fd, 2000)
			if len(list) == 0 {
				break
			}
			for _, e := range list {
				if e.name[0] != '.' {
					must(t, os.Remove(dir+"/"+e.name))
				}
			}
		}
		must(t, unix.Rmdir(dir))
	})
}

// TestReaddirDuringChanges lists a directory while others of its entries come,
// go and change their names.
func TestReaddirDuringChanges(t *testing.T) {
	p := newPlace(t)
	r := harness.Rand(t)
	for round := range 12 {
		dir, other := p.newDir(t), p.newDir(t)
		var keep []string
		moving := map[string]string{} // number -> name now
		for i := range 2500 {
			n := fmt.Sprintf("keep%d", i)
			if i%2 == 0 {
				n = fmt.Sprintf("move%d.0", i)
				moving[fmt.Sprintf("move%d", i)] = n
			} else {
				keep = append(keep, n)
			}
			must(t, unix.Mknod(dir+"/"+n, unix.S_IFREG|0o600, 0))
		}
		numbers := make([]string, 0, len(moving))
		for k := range moving {
			numbers = append(numbers, k)
		}
		slices.Sort(numbers)
		if round%2 == 0 {
			listAll(t, open(t, dir, unix.O_DIRECTORY, 0), 1<<16) // fills the kernel's cache
		}
		fd := open(t, dir, unix.O_DIRECTORY, 0)
		seen := map[string]int{}
		gone := map[string]bool{}
		for step := 0; ; step++ {
			list := getdents(t, fd, 300+r.IntN(8000))
			if len(list) == 0 {
				break
			}
			for _, e := range list {
				key := e.name
				if strings.HasPrefix(key, "move") {
					key, _, _ = strings.Cut(key, ".")
				}
				seen[key]++
			}
			for range r.IntN(8) {
				k := numbers[r.IntN(len(numbers))]
				if gone[k] {
					continue
				}
				old := dir + "/" + moving[k]
				switch r.IntN(5) {
				case 0:
					must(t, unix.Unlink(old))
					gone[k] = true
				case 1:
					must(t, unix.Rename(old, other+"/"+moving[k]))
					gone[k] = true
				case 2:
					must(t, unix.Mknod(fmt.Sprint(dir, "/new", step, r.Uint64()), unix.S_IFREG|0o600, 0))
				default:
					moving[k] = fmt.Sprintf("%s.%d", k, r.IntN(1000))
					must(t, unix.Rename(old, dir+"/"+moving[k]))
				}
			}
		}
		for _, n := range keep {
			want(t, "times that "+n+" was listed", seen[n], 1)
		}
		for _, k := range numbers {
			// Who is renamed meanwhile is seen once as well, which POSIX leaves open.
			if !plain && !gone[k] && seen[k] != 1 || seen[k] > 1 && !plain {
				t.Errorf("%s was listed %d times", k, seen[k])
			}
		}
		for n, k := range seen {
			if k != 1 && strings.HasPrefix(n, "new") {
				t.Errorf("%s was listed %d times", n, k)
			}
		}
	}
}

// TestReaddirDuringReplacement lists a directory while what its names lead to is
// replaced. The names are there all the time, so each is seen once.
func TestReaddirDuringReplacement(t *testing.T) {
	p := newPlace(t)
	r := harness.Rand(t)
	for range 6 {
		dir, other := p.newDir(t), p.newDir(t)
		names := numbered("file%d", 2000)
		spare := numbered("spare%d", 300)
		mknod := func(path string) { must(t, unix.Mknod(path, unix.S_IFREG|0o600, 0)) }
		for i, n := range names {
			mknod(dir + "/" + n)
			if i < len(spare) {
				mknod(dir + "/" + spare[i])
			}
		}
		fd := open(t, dir, unix.O_DIRECTORY, 0)
		seen := map[string]int{}
		for {
			list := getdents(t, fd, 300+r.IntN(8000))
			if len(list) == 0 {
				break
			}
			for _, e := range list {
				seen[e.name]++
			}
			for range r.IntN(10) {
				path := dir + "/" + names[r.IntN(len(names))]
				switch k := r.IntN(4); {
				case k == 0:
					mknod(dir + "/temporary")
					must(t, unix.Rename(dir+"/temporary", path))
				case k == 1:
					mknod(other + "/temporary")
					must(t, unix.Rename(other+"/temporary", path))
				case k == 2 && len(spare) > 0:
					must(t, unix.Rename(dir+"/"+spare[0], path))
					spare = spare[1:]
				default:
					err := unix.Renameat2(unix.AT_FDCWD, dir+"/"+names[r.IntN(len(names))], unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)
					must(t, err)
				}
			}
		}
		wrong := 0
		for _, n := range names {
			if seen[n] != 1 {
				wrong++
			}
		}
		want(t, "names not seen exactly once", wrong, 0)
	}
}

// TestReaddirEnds has listings come to an end although whoever lists makes
// entries come up again.
func TestReaddirEnds(t *testing.T) {
	p := newPlace(t)
	for way, fn := range map[string]func(dir, name string, i int) error{
		"rename there and back": func(dir, name string, _ int) error {
			if err := unix.Rename(dir+"/"+name, dir+"/temporary"); err != nil {
				return err
			}
			return unix.Rename(dir+"/temporary", dir+"/"+name)
		},
		"rename to a new name": func(dir, name string, i int) error {
			return unix.Rename(dir+"/"+name, fmt.Sprint(dir, "/renamed", i))
		},
		"replace": func(dir, name string, _ int) error {
			if err := unix.Mknod(dir+"/temporary", unix.S_IFREG|0o600, 0); err != nil {
				return err
			}
			return unix.Rename(dir+"/temporary", dir+"/"+name)
		},
	} {
		p.sub(t, way, func(t *testing.T, dir string) {
			const n = 500
			for _, s := range numbered("file%d", n) {
				put(t, dir+"/"+s, "")
			}
			fd := open(t, dir, unix.O_DIRECTORY, 0)
			seen := 0
			for {
				list := getdents(t, fd, 600)
				if len(list) == 0 {
					break
				}
				for _, e := range list {
					if e.name[0] == '.' || e.name == "temporary" {
						continue
					}
					if seen++; seen > 20*n {
						t.Fatalf("a directory of %d names has shown %d and goes on", n, seen)
					}
					if err := fn(dir, e.name, seen); err != nil && err != unix.ENOENT {
						t.Fatal(err)
					}
				}
			}
		})
	}
}

// TestDeep nests directories deeper than a path can name.
func TestDeep(t *testing.T) {
	p := newPlace(t)
	dir := p.newDir(t)
	const depth = 700
	name := strings.Repeat("n", 20)
	fd := open(t, dir, unix.O_DIRECTORY, 0)
	for range depth {
		must(t, unix.Mkdirat(fd, name, 0o755))
		next, err := unix.Openat(fd, name, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		must(t, err)
		must(t, unix.Close(fd))
		fd = next
	}
	f, err := unix.Openat(fd, "f", unix.O_CREAT|unix.O_RDWR, 0o600)
	must(t, err)
	pwrite(t, f, []byte("deep"), 0)
	must(t, unix.Close(f))
	must(t, unix.Rename(dir+"/"+name, dir+"/top"))
	f, err = unix.Openat(fd, "f", unix.O_RDONLY, 0)
	must(t, err)
	wantBytes(t, "the file at the end", pread(t, f, 9, 0), []byte("deep"))
	must(t, unix.Close(f))
	up := strings.Repeat("../", depth)
	var st unix.Stat_t
	must(t, unix.Fstatat(fd, up, &st, 0))
	want(t, "where .. leads", st.Ino, lstat(t, dir).Ino)
	must(t, unix.Close(fd))
	must(t, os.RemoveAll(dir))
}

// TestManyEntries fills one directory.
func TestManyEntries(t *testing.T) {
	harness.Long(t)
	n := harness.Soak(34_000, 100_000) // a mount tracks 32,768 new files
	if os.Getenv("PILLARBOX_TEST_MILLION") == "1" {
		n = 1_000_000
	}
	p := newPlace(t)
	dir := p.newDir(t)
	names := numbered("1700000000.M%06dP1.host,S=1000,W=1020:2,S", n)
	dfd := open(t, dir, unix.O_DIRECTORY, 0)
	for _, s := range names {
		must(t, unix.Mknodat(dfd, s, unix.S_IFREG|0o600, 0))
	}
	wantNames(t, "all", listAll(t, open(t, dir, unix.O_DIRECTORY, 0), 1<<16), names)
	wantNames(t, "all, from the cache", listAll(t, open(t, dir, unix.O_DIRECTORY, 0), 1<<16), names)
	r := rand.New(rand.NewPCG(1, 1))
	var st unix.Stat_t
	for range 1000 {
		wantErr(t, "stat", unix.Fstatat(dfd, names[r.IntN(n)], &st, 0))
		wantErr(t, "stat of no name", unix.Fstatat(dfd, fmt.Sprint(r.Uint64()), &st, 0), unix.ENOENT)
	}
	wantErr(t, "rmdir", unix.Rmdir(dir), unix.ENOTEMPTY)
	for _, s := range names[:n-5] {
		must(t, unix.Unlinkat(dfd, s, 0))
	}
	wantNames(t, "the rest", listAll(t, open(t, dir, unix.O_DIRECTORY, 0), 4096), names[n-5:])
	must(t, os.RemoveAll(dir))
}
