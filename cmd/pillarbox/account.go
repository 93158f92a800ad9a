package main

import (
	"math"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/account"
	"pillarbox/mon/monapi"
)

func accountCommand() *cli.Command {
	return &cli.Command{
		Name: "account", Usage: "create, rename and remove accounts",
		Description: "PATH is a user's home on a mount. These commands do not change the mail server's list of users.",
		Subcommands: []*cli.Command{
			{
				Name: "create", Usage: "create an account with its quota", ArgsUsage: "PATH",
				Description: "The command also creates a missing domain. You can repeat it: an existing account keeps its mail and its owner, and only gets the given limits.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "quota", Usage: "limit the account to `SIZE`, such as 5GiB", DefaultText: "no limit"},
					&cli.Uint64Flag{Name: "files", Usage: "allow `N` files and directories, such as 5000 or 100k", DefaultText: "no limit"},
					&cli.StringFlag{Name: "owner", Usage: "`USER[:GROUP]` of the home", DefaultText: "Dovecot's user, or else the owner of the directory above"},
					&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm"},
					&cli.BoolFlag{Name: "yes", Usage: "confirm a quota that is below the usage or has no unit"},
					formatFlag(),
				},
				Action: withOperands(createAccount),
			},
			{
				Name: "rename", Usage: "rename an account or a domain, or move an account to another domain", ArgsUsage: "PATH NEWPATH",
				Description: "The mail, the quota and the trash move in one step, and the backups follow. NEWPATH must not exist. The command first ends an account's sessions on this host.",
				Flags:       []cli.Flag{formatFlag()},
				Action:      withOperands(renameAccount),
			},
			{
				Name: "rm", Usage: "move an account into the trash", ArgsUsage: "PATH",
				Description: "The command first ends the account's sessions on this host. A missing account is no error, so you can repeat it. " +
					"'pillarbox trash restore PATH' undoes it. To remove the mail from the backups too, use 'pillarbox erase'.",
				Flags:  []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the removal of an account whose trash is off"}, formatFlag()},
				Action: withOperands(removeAccount),
			},
		},
	}
}

func askAbout(c *cli.Context) account.Confirm {
	return func(doubts account.Doubts) error { return confirmDoubts(c, doubts...) }
}

func parseCreateOptions(c *cli.Context) (opt account.CreateOptions, err error) {
	opt.Confirm = askAbout(c)
	if c.IsSet("files") {
		opt.Files = new(c.Uint64("files"))
	}
	if c.IsSet("owner") {
		if opt.Owner, err = account.ParseOwner(c.String("owner")); err != nil {
			return opt, err
		}
	}
	if !c.IsSet("quota") {
		return opt, nil
	}
	size, err := units.ParseLimit(c.String("quota"))
	if err != nil || size > math.MaxInt64 {
		return opt, usageError("--quota %q: must be a number of bytes or a size such as 5GiB", c.String("quota"))
	}
	opt.Bytes = &size
	return opt, confirmDoubts(c, missingUnit(c.String("quota"), size)...)
}

func createAccount(c *cli.Context, args []string) error {
	opt, err := parseCreateOptions(c)
	if err != nil {
		return err
	}
	store, name, err := account.At(c.Context, args[0])
	if err != nil {
		return err
	}
	store.DovecotConf = c.String("dovecot-conf")
	created, err := store.Create(c.Context, name, opt)
	if err != nil {
		return err
	}
	format := "created %s, with %s\n"
	if !created.IsNew {
		format = "%s exists, with %s\n"
	}
	limit := "no quota"
	if created.Limit.Bytes > 0 {
		limit = "a quota of " + formatSize(int64(created.Limit.Bytes))
	} else if created.Limit.Files > 0 {
		limit = "a limit on files"
	}
	return showf(c, created, format, terminal.Quote(created.Path), limit)
}

func renameAccount(c *cli.Context, args []string) error {
	store, from, err := account.At(c.Context, args[0])
	if err != nil {
		return err
	}
	other, to, err := account.At(c.Context, args[1])
	if err != nil {
		return err
	}
	if other.Point != store.Point {
		return usageError("%s and %s are on different mounts", terminal.Quote(args[0]), terminal.Quote(args[1]))
	}
	defer interruptible(c)()
	if err := store.Rename(c.Context, from, to); err != nil {
		return err
	}
	if err := warnOfTokens(c, store.Point, string(from)); err != nil {
		return err
	}
	paths := struct {
		From string `json:"from"`
		To   string `json:"to"`
	}{store.Path(from), store.Path(to)}
	return showf(c, paths, "renamed %s to %s\n", terminal.Quote(paths.From), terminal.Quote(paths.To))
}

// warnOfTokens names the tokens for a domain's old name, which would cover its next owner.
func warnOfTokens(c *cli.Context, point, domain string) error {
	var names []string
	err := admin.With(c.Context, admin.Selector{Point: point, Log: errorLog(c)}, func(s *admin.Store) error {
		all, err := monapi.Sender(s.Command).AccessTokens(c.Context)
		for _, t := range all.Tokens {
			if slices.Contains(t.Domains, domain) {
				names = append(names, t.Name)
			}
		}
		return err
	})
	switch {
	case err != nil:
		return warn(c.App.ErrWriter, "cannot check whether an access token has the old name; see 'pillarbox access ls': "+terminal.OneLine(err))
	case len(names) > 0:
		return warn(c.App.ErrWriter, "these access tokens have the old name; revoke them, and create new ones: "+strings.Join(names, ", "))
	}
	return nil
}

func removeAccount(c *cli.Context, args []string) error {
	store, name, err := account.At(c.Context, args[0])
	if err != nil {
		return err
	}
	defer interruptible(c)()
	progress := startProgress(c.App.ErrWriter, "removing")
	existed, err := store.Remove(c.Context, name, func(doubts account.Doubts) error {
		progress.close()
		return confirmDoubts(c, doubts...)
	})
	progress.close()
	if err != nil {
		return err
	}
	format := "removed %s\n"
	if !existed {
		format = "%s does not exist\n"
	}
	return showf(c, struct {
		Path    string `json:"path"`
		Removed bool   `json:"removed"`
	}{store.Path(name), existed}, format, terminal.Quote(store.Path(name)))
}
