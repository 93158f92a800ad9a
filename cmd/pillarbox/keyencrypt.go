package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/ops/accountkeys"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
)

func keyEncryptCommand() *cli.Command {
	return &cli.Command{
		Name: "encrypt", Usage: "encrypt the accounts under a directory", ArgsUsage: "DIRECTORY",
		Description: "Existing accounts get a key at once, and their earlier mail is converted in the background. While " +
			"a mount or gateway lacks the key file, the command names it, changes nothing, and exits with 1.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "off", Usage: "exempt the directory instead; accounts that have a key keep it"},
			&cli.StringSliceFlag{Name: "skip-client", Usage: "continue although the clients with this `NAME` in 'client ls' cannot serve encrypted accounts; may be repeated"},
			formatFlag(),
		},
		Action: audited(audit.KeyEncrypt, withOperands(keyEncrypt)),
	}
}

func keyEncrypt(c *cli.Context, args []string) error {
	result := struct {
		Directory string             `json:"directory"`
		Encrypt   bool               `json:"encrypt"`
		Remaining objstore.Plaintext `json:"remaining"` // in the whole store
	}{Directory: args[0], Encrypt: !c.Bool("off")}
	store, skip := admin.Selector{Path: args[0], Log: errorLog(c)}, c.StringSlice("skip-client")
	if result.Encrypt {
		err := admin.With(c.Context, store, func(s *admin.Store) error {
			_, err := s.AssignKeys(c.Context, objstore.KeyAssignment{Skip: skip, Check: true})
			return err
		})
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	if err := accountkeys.SetEncryption(args[0], result.Encrypt); err != nil {
		return err
	}
	err := admin.With(c.Context, store, func(s *admin.Store) (err error) {
		result.Remaining, err = s.AssignKeys(c.Context, objstore.KeyAssignment{Skip: skip})
		_, _ = s.RefreshKeys(c.Context) // or else health has the result within a minute
		return err
	})
	if !result.Encrypt { // a failure concerns other directories
		return showText(c, result, "")
	}
	if err != nil {
		return fmt.Errorf("new accounts in %s are encrypted, but existing ones may not be: %w", args[0], err)
	}
	text := ""
	if n := result.Remaining.Converting; n > 0 {
		text = fmt.Sprintf("new mail is encrypted; the earlier mail of %s is being converted\n", plural.Count(n, "account", "accounts"))
	}
	if n := result.Remaining.Held; n > 0 {
		text += fmt.Sprintf("run 'pillarbox key convert' for the earlier mail of %s under a hold\n", plural.Count(n, "account", "accounts"))
	}
	return showText(c, result, text)
}

func keyConvertCommand() *cli.Command {
	return onStore(&cli.Command{
		Name: "convert", Usage: "finish encrypting the mail that is older than its account's key",
		Description: "Mounts and gateways do this in the background, except for a cluster's accounts under a hold. The command converts " +
			"those too, and exits with 0 when nothing remains. A cluster needs --key-file and an admin's credentials.",
		Flags: append(reportFlags(), keyFileFlag(), poolFlag()),
		Action: noOperands(func(c *cli.Context) error {
			left, err := finishEncryption(c)
			switch {
			case err == nil:
				return showText(c, left, "the conversion is complete\n")
			case left != nil:
				return errors.Join(err, showText(c, left, ""))
			}
			return err
		}),
	})
}

func finishEncryption(c *cli.Context) (*objstore.Plaintext, error) {
	opt, err := storeOptions(c)
	if err != nil {
		return nil, err
	}
	progress := startProgress(c.App.ErrWriter, "converting")
	defer progress.close()
	return query(c, selector(c), func(s *admin.Store, ctx context.Context) (*objstore.Plaintext, error) {
		return s.FinishEncryption(ctx, opt.Stack, func(done, total int64) { progress.show("converting", done, total) })
	})
}
