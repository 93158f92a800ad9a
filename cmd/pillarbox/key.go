package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/accountkeys"
	"pillarbox/internal/audit"
	"pillarbox/internal/core/plural"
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
			{Name: "create", Before: needs("key-file"), Usage: "create a key file with a new master key", Flags: file, ArgsUsage: " ", Action: noOperands(keyCreate)},
			{Name: "ls", Before: needs("key-file"), Usage: "list master keys and the number of accounts on a mount that use each", Flags: append([]cli.Flag{dataFlag(), confFlag()}, file...), ArgsUsage: "[MOUNTPOINT]", Action: keyList},
			keyCheckCopyCommand(file),
			{Name: "rotate", Before: needs("key-file"), Usage: "add a master key for new accounts and for 'key rewrap'", Flags: file, ArgsUsage: " ", Action: noOperands(keyRotate)},
			{Name: "rewrap", Before: needs("key-file"), Usage: "re-encrypt account keys with the newest master key; bodies are unchanged", Flags: file, ArgsUsage: "[MOUNTPOINT]", Action: audited(audit.KeyRewrap, withOperands(keyRewrap))},
			{Name: "import", Before: needs("key-file"), Usage: "add the master keys of another key file, to recover accounts created with it", Flags: file, ArgsUsage: "OTHER", Action: withOperands(keyImport)},
			{
				Name: "forget", Before: needs("key-file"), Usage: "remove a master key that no account and no backup needs", ArgsUsage: "ID MOUNTPOINT", Action: audited(audit.KeyForget, withOperands(keyForget)),
				Flags: append([]cli.Flag{&cli.BoolFlag{Name: "abandon-backups", Usage: "remove the key even if backups cannot be restored without it"}}, file...),
			},
			{
				Name: "encrypt", Usage: "enable encryption for new accounts under a directory", ArgsUsage: "DIRECTORY",
				Flags: []cli.Flag{&cli.BoolFlag{Name: "off", Usage: "disable encryption for new accounts instead"}}, Action: audited(audit.KeyEncrypt, withOperands(keyEncrypt)),
			},
		},
	}
}

func keyCreate(c *cli.Context) error {
	m := seal.NewMasterKey()
	if err := seal.CreateKeys(c.String("key-file"), (*seal.MasterKeys)(nil).With(m)); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.App.Writer, "created %s with master key %s; back it up: encrypted mail cannot be recovered without it\n", c.String("key-file"), m)
	return err
}

func keyRotate(c *cli.Context) error {
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	m := seal.NewMasterKey()
	if err := seal.WriteKeys(c.String("key-file"), keys.With(m)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.App.Writer, "added master key %s; copy the key file to all mail hosts and off site, then run 'pillarbox key check-copy' and 'pillarbox key rewrap'\n", m)
	return err
}

func keyImport(c *cli.Context, args []string) error {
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

func keyForget(c *cli.Context, args []string) error {
	if err := accountKeys(c).Forget(c.Context, c.String("key-file"), args[0], args[1], c.Bool("abandon-backups")); err != nil {
		return err
	}
	return warn(c.App.ErrWriter, "retained log shipping history from before 'key rewrap' still needs this key; keep an older copy of the key file until it expires")
}

func accountKeys(c *cli.Context) accountkeys.Accounts {
	return admin.AccountKeys(func(text string) error { return warn(c.App.ErrWriter, text) })
}

func keyList(c *cli.Context) error {
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	_, named, err := atMountPoint(c)
	if err != nil {
		return err
	}
	var count map[string]int
	if named {
		if count, err = countKeys(c); err != nil {
			return err
		}
	}
	return printKeys(c.App.Writer, keys, count, named)
}

// countKeys counts the accounts that use each master key, through a mount of the selected store.
func countKeys(c *cli.Context) (map[string]int, error) {
	point := c.Args().First()
	if point == "" || c.String("data") != "" { // oneMount refuses both together
		mount, err := oneMount(c)
		if err == nil {
			point, err = mount.Point(c.Context)
		}
		if err != nil {
			return nil, err
		}
	}
	return accountKeys(c).Count(c.Context, point)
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

func keyRewrap(c *cli.Context, args []string) error {
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	n, all, err := accountKeys(c).Rewrap(c.Context, args[0], keys)
	if err == nil || n > 0 {
		fmt.Fprintf(c.App.Writer, "%s rewrapped\n", plural.Of(n, all, "key", "keys"))
	}
	return err
}

func keyEncrypt(c *cli.Context, args []string) error {
	return accountkeys.SetEncryption(args[0], !c.Bool("off"))
}

func destroyKeysCommand() *cli.Command {
	return &cli.Command{
		Name: "destroy-keys", Usage: "destroy an account's key, making its mail permanently unreadable", ArgsUsage: "PATH",
		Description: "PATH is the directory of an encrypted account on a mount. Its trash is purged, also if the account was removed. Backups may still contain copies of the key; see " +
			"docs/guides/encryption.md.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm this irreversible operation"}},
		Action: audited(audit.DestroyKeys, withOperands(func(c *cli.Context, args []string) error {
			if err := accountKeys(c).Destroy(c.Context, args[0], c.Bool("yes")); err != nil {
				return err
			}
			return warn(c.App.ErrWriter, "earlier backups and shipped history still contain the account's key until they expire; see docs/guides/backup.md")
		})),
	}
}
