package main

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/ops/accountkeys"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/internal/ops/erase"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

func keyFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys of encrypted accounts ('pillarbox key create'); mode 0600"}
}

func keyCommand() *cli.Command {
	withFile := func(more ...cli.Flag) []cli.Flag {
		return append(more, &cli.StringFlag{Name: "key-file", Usage: "the key `FILE`"}, formatFlag())
	}
	return &cli.Command{
		Name: "key", Usage: "manage the master keys of encrypted accounts",
		Description: "To rotate the master key, run 'key rotate', copy the file to every mail host and off site, and run 'key check-copy' and 'key rewrap'.",
		Subcommands: []*cli.Command{
			{Name: "create", Before: needs("key-file"), Usage: "create a key file with a new master key", Flags: withFile(), ArgsUsage: " ", Action: noOperands(keyCreate)},
			{Name: "ls", Before: needs("key-file"), Usage: "list master keys and, for a mount, their state and the number of accounts that use each", Flags: withFile(dataFlag(), confFlag()), ArgsUsage: "[MOUNTPOINT]", Action: keyList},
			{Name: "check", Usage: "exit with 1 if a mount lacks the active master key", Flags: []cli.Flag{formatFlag()}, ArgsUsage: "[MOUNTPOINT]", Action: withOperands(keyCheck)},
			keyCheckCopyCommand(withFile()),
			{Name: "rotate", Before: needs("key-file"), Usage: "add a master key, which encrypts no mail until 'key rewrap'", Flags: withFile(), ArgsUsage: " ", Action: noOperands(keyRotate)},
			{
				Name: "rewrap", Before: needs("key-file"), Usage: "activate the newest master key, and re-encrypt account keys with it; bodies are unchanged", ArgsUsage: "[MOUNTPOINT]",
				Description: "It changes nothing unless the key has a checked copy, and every mount, gateway, shipper and backup host has the key, also at a standby.",
				Flags:       withFile(&cli.StringSliceFlag{Name: "skip-client", Usage: "continue although the clients with this `NAME` in 'client ls', or the backups of this host, may lack the key; may be repeated"}),
				Action:      audited(audit.KeyRewrap, withOperands(keyRewrap)),
			},
			{Name: "import", Before: needs("key-file"), Usage: "add the master keys of another key file, to recover accounts created with it", Flags: withFile(), ArgsUsage: "OTHER", Action: withOperands(keyImport)},
			{
				Name: "forget", Before: needs("key-file"), Usage: "remove a master key that no account and no backup needs", ArgsUsage: "ID MOUNTPOINT", Action: audited(audit.KeyForget, withOperands(keyForget)),
				Flags: withFile(&cli.BoolFlag{Name: "abandon-backups", Usage: "remove the key even if backups cannot be restored without it"}),
			},
			keyEncryptCommand(), keyConvertCommand(),
		},
	}
}

// keyFileChange is the result of a command that edits a key file.
type keyFileChange struct {
	File    string   `json:"key_file"`
	Added   []string `json:"added,omitempty"`
	Removed []string `json:"removed,omitempty"`
}

func keyCreate(c *cli.Context) error {
	file, m := c.String("key-file"), seal.NewMasterKey()
	if err := seal.CreateKeys(file, (*seal.MasterKeys)(nil).With(m)); err != nil {
		return err
	}
	return showf(c, keyFileChange{File: file, Added: []string{m.String()}}, "created %s with master key %s\n", file, m)
}

func keyRotate(c *cli.Context) error {
	file, m := c.String("key-file"), seal.NewMasterKey()
	keys, err := seal.ReadKeys(file)
	if err != nil {
		return err
	}
	if err := seal.WriteKeys(file, keys.With(m)); err != nil {
		return err
	}
	return showf(c, keyFileChange{File: file, Added: []string{m.String()}},
		"added master key %s; copy the key file to all mail hosts and off site, then run 'pillarbox key check-copy' and 'pillarbox key rewrap'\n", m)
}

func keyImport(c *cli.Context, args []string) error {
	file := c.String("key-file")
	keys, err := seal.ReadKeys(file)
	if err != nil {
		return err
	}
	other, err := seal.ReadKeys(args[0])
	if err != nil {
		return err
	}
	all := keys.Import(other)
	if err := seal.WriteKeys(file, all); err != nil {
		return err
	}
	added := all.IDs()[len(keys.List()):]
	return showf(c, keyFileChange{File: file, Added: added}, "master keys imported: %d; now run 'pillarbox key rewrap'\n", len(added))
}

func keyForget(c *cli.Context, args []string) error {
	if err := accountKeys(c).Forget(c.Context, c.String("key-file"), args[0], args[1], c.Bool("abandon-backups")); err != nil {
		return err
	}
	return showText(c, keyFileChange{File: c.String("key-file"), Removed: args[:1]}, "")
}

func accountKeys(c *cli.Context) accountkeys.Accounts {
	return admin.AccountKeys(func(text string) error { return warn(c.App.ErrWriter, text) })
}

func keyRewrap(c *cli.Context, args []string) error {
	keys, err := seal.ReadKeys(c.String("key-file"))
	if err != nil {
		return err
	}
	result := struct {
		Active    string `json:"active"`
		Rewrapped int    `json:"rewrapped"`
		Total     int    `json:"total"`
	}{Active: keys.Newest().String()}
	return admin.With(c.Context, admin.Selector{Path: args[0], Log: errorLog(c)}, func(s *admin.Store) error {
		err := accountkeys.Activate(args[0], keys, func(id string) error { return s.RequireKeyOnHosts(c.Context, id, c.StringSlice("skip-client")) })
		if err != nil {
			return err
		}
		result.Rewrapped, result.Total, err = accountKeys(c).Rewrap(c.Context, args[0], keys)
		if err == nil || result.Rewrapped > 0 {
			err = errors.Join(err, showf(c, result, "%s rewrapped\n", plural.Of(result.Rewrapped, result.Total, "key", "keys")))
		}
		_, _ = s.RefreshKeys(c.Context) // or else the mount updates health within a minute
		return err
	})
}

func destroyKeysCommand() *cli.Command {
	return &cli.Command{
		Name: "destroy-keys", Usage: "destroy an account's key, making its mail permanently unreadable", ArgsUsage: "PATH",
		Description: "PATH is the directory of an encrypted account on a mount. Its trash is purged, also if the account was removed. The command lists the " +
			"backups and shipped data that contain the key until they expire.",
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm this irreversible operation"}, formatFlag()},
		Action: audited(audit.DestroyKeys, withOperands(destroyKeys)),
	}
}

func destroyKeys(c *cli.Context, args []string) error {
	destroy := func() error { return accountKeys(c).Destroy(c.Context, args[0], c.Bool("yes")) }
	m, err := admin.OpenTrash(args[0])
	if err == nil {
		defer m.Close()
		_, err = adminapi.Unpack(adminapi.Erasures.Call(c.Context, adminapi.Mount(m.Root()), adminapi.None{}))
	}
	if err == nil {
		shown := startProgress(c.App.ErrWriter, "listing the accounts")
		endProgress := sync.OnceFunc(shown.close)
		err = erase.Target{Mount: m, Progress: shown.show}.NoteDestroyedKey(c.Context, func() error { endProgress(); return destroy() })
		endProgress()
	} else if errors.Is(err, objstore.Unavailable) {
		err = fmt.Errorf("no key was destroyed: %w", err)
	} else if failed := destroy(); failed != nil {
		err = failed
	} else {
		err = warn(c.App.ErrWriter, "a restore may bring the account back, because this mount cannot record its end: "+terminal.OneLine(err))
	}
	if err != nil {
		return err
	}
	result := struct {
		Path    string   `json:"path"`
		Copies  []string `json:"remaining_copies"`
		Unknown string   `json:"unknown,omitempty"` // why Copies is empty
	}{Path: args[0], Copies: []string{}}
	locations, err := adminapi.Unpack(adminapi.BackupLocations.Call(c.Context, adminapi.MountOf(args[0]), adminapi.None{}))
	text := ""
	if err != nil {
		result.Unknown = terminal.OneLine(err)
		text = "the key is destroyed, but it is unknown which backups still contain it: " + terminal.Escape(result.Unknown) + "\n"
	}
	for _, l := range locations {
		place := cmp.Or(l.Path, "the shipped data")
		result.Copies = append(result.Copies, place)
		text += "the account remains restorable from " + terminal.Escape(place) + " until the earlier data there expires\n"
	}
	if len(locations) > 0 {
		text += "A restore returns it only if you name it. To remove it from the backups, run 'pillarbox erase'.\n"
	}
	return showText(c, result, text)
}
