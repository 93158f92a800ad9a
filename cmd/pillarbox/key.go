package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

func keyFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys of encrypted accounts ('pillarbox key create'); mode 0600"}
}

func keyCommand() *cli.Command {
	file := []cli.Flag{&cli.StringFlag{Name: "key-file", Usage: "the key `FILE`"}}
	return &cli.Command{
		Name: "key", Usage: "manage the master keys of encrypted accounts",
		Description: "Back up the key file. Encrypted mail cannot be recovered without it.",
		Subcommands: []*cli.Command{
			{Name: "create", Before: needs("key-file"), Usage: "create a key file with a new master key", Flags: file, ArgsUsage: " ", Action: keyCreate},
			{Name: "ls", Before: needs("key-file"), Usage: "list master keys and the number of accounts on a mount that use each", Flags: file, ArgsUsage: "[MOUNTPOINT]", Action: keyList},
			{Name: "rotate", Before: needs("key-file"), Usage: "add a master key for new accounts and for 'key rewrap'", Flags: file, ArgsUsage: " ", Action: keyRotate},
			{Name: "rewrap", Before: needs("key-file"), Usage: "re-encrypt account keys with the newest master key; bodies are unchanged", Flags: file, ArgsUsage: "MOUNTPOINT", Action: audited("key rewrap", keyRewrap)},
			{Name: "import", Before: needs("key-file"), Usage: "add the master keys of another key file, to recover accounts created with it", Flags: file, ArgsUsage: "OTHER", Action: keyImport},
			{Name: "forget", Before: needs("key-file"), Usage: "remove a master key that no account on the mount uses", Flags: file, ArgsUsage: "ID MOUNTPOINT", Action: audited("key forget", keyForget)},
			{
				Name: "encrypt", Usage: "enable encryption for new accounts under a directory", ArgsUsage: "DIRECTORY",
				Flags: []cli.Flag{&cli.BoolFlag{Name: "off", Usage: "disable encryption for new accounts instead"}}, Action: audited("key encrypt", keyEncrypt),
			},
		},
	}
}

func keyCreate(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	m := seal.NewMasterKey()
	if err := seal.CreateKeys(c.String("key-file"), (*seal.MasterKeys)(nil).With(m)); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.App.Writer, "created %s with master key %s; back it up: encrypted mail cannot be recovered without it\n", c.String("key-file"), m)
	return err
}

func keyRotate(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	m := seal.NewMasterKey()
	if err := seal.WriteKeys(c.String("key-file"), keys.With(m)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.App.Writer, "added master key %s; copy the key file to all mail hosts, then run 'pillarbox key rewrap'\n", m)
	return err
}

func keyImport(c *cli.Context) error {
	args, err := operands(c, "OTHER")
	if err != nil {
		return err
	}
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	other, err := seal.ReadKeys(args[0])
	if err != nil {
		return err
	}
	all := keys.Import(other)
	if err := seal.WriteKeys(c.String("key-file"), all); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.App.Writer, "master keys imported: %d; now run 'pillarbox key rewrap'\n", len(all.List())-len(keys.List()))
	return err
}

func keyForget(c *cli.Context) error {
	args, err := operands(c, "ID", "MOUNTPOINT")
	if err != nil {
		return err
	}
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	for i, m := range keys.List() {
		if m.String() != args[0] {
			continue
		}
		if i == 0 {
			return usageError("%s is the newest master key: add another one first, with 'pillarbox key rotate'", m)
		}
		if top, err := isTop(args[1]); err != nil {
			return err
		} else if !top {
			return usageError("%s is not the mount point; specify the mount point so that all accounts are checked", args[1])
		}
		needed, err := keysNeeded(c, args[1])
		if err != nil {
			return err
		}
		if n := needed[m.String()]; n > 0 {
			return fmt.Errorf("%d accounts in %s need master key %s, and without it their mail is lost: run 'pillarbox key rewrap' first", n, args[1], m)
		}
		if _, err := adminapi.Rewrapped.Call(c.Context, adminapi.Mount(args[1]), adminapi.None{}); err != nil {
			return fmt.Errorf("cannot remove master key %s because a rebuild may need it: %w", m, err)
		}
		if err := seal.WriteKeys(c.String("key-file"), keys.Without(m.ID)); err != nil {
			return err
		}
		return warn(c.App.ErrWriter, "backups and shipped history from before 'key rewrap' still need this key; keep an older copy of the key file until they expire")
	}
	return fmt.Errorf("no master key %s in %s", args[0], c.String("key-file"))
}

func keyList(c *cli.Context) error {
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	var count map[string]int
	if c.NArg() > 0 {
		args, err := operands(c, "MOUNTPOINT")
		if err != nil {
			return err
		}
		if count, err = keysNeeded(c, args[0]); err != nil {
			return err
		}
	}
	return printKeys(c.App.Writer, keys, count, c.NArg() > 0)
}

// keysNeeded counts, by master key, the volumes of a mount that need it.
func keysNeeded(c *cli.Context, point string) (map[string]int, error) {
	count := map[string]int{}
	return count, eachKey(c, point, func(_ objstore.VolumeID, value []byte, _ func([]byte) error) error {
		id, ok, err := seal.WrappedBy(value)
		if ok {
			count[id.String()]++
		}
		return err
	})
}

func printKeys(w io.Writer, keys *seal.MasterKeys, count map[string]int, counted bool) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "KEY\tMADE\tVOLUMES")
	for _, m := range keys.List() {
		n := "-"
		if counted {
			n = fmt.Sprint(count[m.String()])
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", m, m.Created.Format(time.RFC3339), n)
		delete(count, m.String())
	}
	for id, n := range count {
		fmt.Fprintf(t, "%s\t(not in this file)\t%d\n", id, n)
	}
	return t.Flush()
}

func keyRewrap(c *cli.Context) error {
	args, err := operands(c, "MOUNTPOINT")
	if err != nil {
		return err
	}
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	n, all := 0, 0
	err = eachKey(c, args[0], func(vol objstore.VolumeID, value []byte, replace func([]byte) error) error {
		id, ok, err := seal.WrappedBy(value)
		if err != nil || !ok {
			return err
		}
		all++
		if id == keys.Newest().ID {
			return nil
		}
		key, err := keys.Unwrap(vol, value)
		if err != nil {
			return err
		}
		wrapped, err := keys.Newest().Wrap(vol, key)
		if err != nil {
			return err
		}
		n++
		return replace(wrapped)
	})
	if err == nil || n > 0 {
		fmt.Fprintf(c.App.Writer, "%d of %d keys rewrapped\n", n, all)
	}
	if _, absent := getAttr(args[0], seal.MasterAttr); err == nil && absent == nil {
		err = setAttr(args[0], seal.MasterAttr, keys.Newest().ID[:])
	}
	return err
}

func keyEncrypt(c *cli.Context) error {
	args, err := operands(c, "DIRECTORY")
	if err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Stat(args[0], &st); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	if err := onMount(args[0]); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || objstore.Ino(st.Ino).Volume() != objstore.RootVolume {
		return usageError("%s is not a directory above the accounts; encryption cannot be changed for an existing account", args[0])
	}
	value := "1"
	if c.Bool("off") {
		value = "0"
	}
	return setAttr(args[0], seal.PolicyAttr, []byte(value))
}

func destroyKeysCommand() *cli.Command {
	return &cli.Command{
		Name: "destroy-keys", Usage: "destroy an account's key, making its mail permanently unreadable", ArgsUsage: "PATH",
		Description: "PATH is the directory of an encrypted account on a mount. Its trash is purged, also if the account was removed. Backups may still contain copies of the key; see " +
			"docs/encryption.md.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm this irreversible operation"}},
		Action: audited("destroy-keys", func(c *cli.Context) error {
			args, err := operands(c, "PATH")
			if err != nil {
				return err
			}
			if err := destroyAccountKeys(c, args[0], c.Bool("yes")); err != nil {
				return err
			}
			return warn(c.App.ErrWriter, "earlier backups and shipped history still contain the account's key until they expire; see docs/backup.md")
		}),
	}
}

func destroyKeys(path string, sure bool) error {
	if err := onMount(path); err != nil {
		return err
	}
	if _, err := getAttr(path, seal.KeyAttr); errors.Is(err, unix.ENODATA) {
		return fmt.Errorf("%s is not an encrypted account's directory", path)
	} else if err != nil {
		return err
	}
	if top, err := isTop(path); err != nil {
		return err
	} else if top {
		return usageError("%s is the mount point: give an account's directory", path)
	}
	if !sure {
		return usageError("this makes all mail in %s permanently unreadable; add --yes to confirm", path)
	}
	if err := setAttr(path, seal.KeyAttr, seal.Destroyed()); err != nil {
		return err
	}
	// What the kernel of this host still has in memory goes, too.
	return filepath.WalkDir(path, func(name string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return nil // nothing of it can be read any more
		}
		defer f.Close()
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}

// eachVolume calls fn for every encrypted volume of a mount, with the path of its
// top directory and the value of its KeyAttr.
func eachVolume(point string, fn func(path string, vol objstore.VolumeID, value []byte) error) error {
	if err := onMount(point); err != nil {
		return err
	}
	return filepath.WalkDir(point, func(path string, e os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !e.IsDir() {
			return nil
		}
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		ino := objstore.Ino(st.Ino)
		if ino.IsVolumeRoot() {
			value, err := getAttr(path, seal.KeyAttr)
			if err == nil {
				err = fn(path, ino.Volume(), value)
			} else if errors.Is(err, unix.ENODATA) {
				err = nil
			}
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
		if ino.Volume() != objstore.RootVolume {
			return filepath.SkipDir
		}
		return nil
	})
}

// isTop says whether path is the top of a whole mount.
func isTop(path string) (bool, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return false, fmt.Errorf("%s: %w", path, err)
	}
	return objstore.Ino(st.Ino) == objstore.VolumeRoot(objstore.RootVolume), nil
}

// onMount says what is wrong if path is not on a mount.
func onMount(path string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if fs.Type != unix.FUSE_SUPER_MAGIC {
		return usageError("%s is not on a Pillarbox mount", path)
	}
	return nil
}

func getAttr(path, name string) ([]byte, error) {
	b := make([]byte, 1024)
	n, err := unix.Lgetxattr(path, name, b)
	if err != nil {
		return nil, fmt.Errorf("%s: get %s: %w", path, name, err)
	}
	return b[:n], nil
}

func setAttr(path, name string, value []byte) error {
	if err := unix.Lsetxattr(path, name, value, 0); err != nil {
		return fmt.Errorf("%s: set %s: %w", path, name, err)
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
