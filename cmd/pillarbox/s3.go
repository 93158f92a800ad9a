package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/daemon"
	"pillarbox/cmd/internal/units"
	"pillarbox/internal/objstore/gateway"
	"pillarbox/mon"
)

func s3Command() *cli.Command {
	where := []cli.Flag{
		confFlag(),
		&cli.StringFlag{Name: "data", Usage: "data `DIR` of a running single-node store (instead of --conf)"},
		formatFlag(),
	}
	keyFlags := []cli.Flag{
		&cli.StringFlag{Name: "access-key", Usage: "use this access `KEY` instead of generating one; requires --secret-key-file"},
		&cli.StringFlag{Name: "secret-key-file", Usage: "`FILE` with the secret of --access-key; - is standard input"},
	}
	changed := func(words, usage, args string) *cli.Command {
		return &cli.Command{Name: lastWord(words), Usage: usage, ArgsUsage: args, Flags: where, Action: func(c *cli.Context) error {
			given, err := operands(c, strings.Fields(args)...)
			if err != nil {
				return err
			}
			return s3Change(c, append(strings.Fields(words), given...))
		}}
	}
	return &cli.Command{
		Name: "s3", Usage: "run a cluster's S3 gateway in the foreground, or manage S3 users",
		Flags: append([]cli.Flag{confFlag(), metricsFlag(), metricsConfigFlag(), keyFileFlag(), poolFlag(), &cli.StringFlag{Name: "addr", Value: s3Addr, Usage: "`HOST:PORT` to serve on"}}, append(flagsOf(s3Options()), logFlags()...)...),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			opt, err := parseGateway(c)
			if err != nil {
				return err
			}
			return daemon.RunGateway(c.Context, opt)
		},
		Subcommands: []*cli.Command{
			{Name: "user", Usage: "manage S3 users", Subcommands: []*cli.Command{
				{
					Name: "create", Usage: "create a user and print its first key; the secret is shown only once", ArgsUsage: "USER",
					Flags: append(append([]cli.Flag{
						&cli.StringFlag{Name: "display-name", Usage: "display `NAME` of the user"},
						&cli.StringFlag{Name: "email", Usage: "email `ADDRESS` that identifies the user in ACLs"},
						&cli.StringFlag{Name: "uid", Usage: "`ID` of the owner of the files in the user's buckets (default: 0)"},
						&cli.StringFlag{Name: "gid", Usage: "group `ID` of the files in the user's buckets (default: 0)"},
					}, keyFlags...), where...),
					Action: func(c *cli.Context) error { return s3NewKey(c, "s3 user create") },
				},
				{
					Name: "ls", Usage: "list users with their grants and the buckets that they can reach", Action: s3ListUsers,
					Flags: append([]cli.Flag{&cli.BoolFlag{Name: "public", Usage: "list only the buckets that an ACL or policy opens to all users"}}, where...),
				},
				changed("s3 user suspend", "refuse a user's requests", "USER"),
				changed("s3 user enable", "re-enable a suspended user", "USER"),
				changed("s3 user rm", "remove a user without deleting its buckets", "USER"),
			}},
			{Name: "key", Usage: "create or remove access keys", Subcommands: []*cli.Command{
				{Name: "create", Usage: "create an access key; the secret is shown only once", ArgsUsage: "USER", Flags: append(keyFlags, where...),
					Action: func(c *cli.Context) error { return s3NewKey(c, "s3 key create") }},
				changed("s3 key rm", "remove a key", "ACCESS-KEY"),
			}},
			{Name: "quota", Usage: "limit the total size of a user's buckets", Subcommands: []*cli.Command{{
				Name: "set", Usage: "set a quota in bytes or with a unit (10GiB); 0 means unlimited", ArgsUsage: "USER SIZE", Flags: where, Action: s3SetQuota,
			}}},
			{
				Name: "grant", Usage: "set a user's access (read, write or none) to a top-level directory and the mail in it; renaming the directory ends the access",
				ArgsUsage: "DIRECTORY USER RIGHT", Flags: where, Action: s3Grant,
			},
		},
	}
}

func parseGateway(c *cli.Context) (opt daemon.GatewayOptions, _ error) {
	var o upOptions
	if err := o.apply(c, s3Options()); err != nil {
		return opt, err
	}
	o.S3.Addr = c.String("addr")
	store, err := storeOptions(c)
	if err := cmp.Or(o.S3.Validate("addr"), err); err != nil {
		return opt, err
	}
	common, err := daemonOptions(c)
	return daemon.GatewayOptions{
		Conf: store.Conf, Stack: store.Stack, S3: o.S3, Metrics: common.Metrics, Log: common.Log, Waiter: common.Waiter,
		Ready: func(addr string) {
			common.Ready()
			hint := when(isTerminal(c.App.Writer), " Press Ctrl-C to finish active requests and exit.")
			fmt.Fprintf(c.App.Writer, "Pillarbox serves S3 on %s.%s\n", addr, hint)
		},
	}, err
}

func lastWord(s string) string { return s[strings.LastIndexByte(s, ' ')+1:] }

// s3Commands sends commands to a cluster's monitors or a single-node store.
func s3Commands(c *cli.Context) mon.S3Client {
	return func(ctx context.Context, words []string, options map[string]string, answer any) error {
		if c.String("data") == "" {
			return askMons(c, words, options, answer)
		}
		r, err := adminapi.Command.Call(ctx, adminapi.Store(c.String("data")), adminapi.CommandRequest{Words: words, Options: options})
		if err := cmp.Or(err, r.Err()); err != nil {
			return err
		}
		return json.Unmarshal(r.Answer, answer)
	}
}

// withTreeCommands calls fn with s3Commands and the commands that read the file tree.
func withTreeCommands(c *cli.Context, fn func(mon.S3Client) error) error {
	if c.String("data") != "" {
		return fn(s3Commands(c))
	}
	s, err := connect(c)
	if err != nil {
		return err
	}
	defer s.Close()
	return fn(gateway.Commands(s.Client, s.Cluster().Member.Mons.Command))
}

// s3Give gives a command about S3 and shows the answer.
func s3Give(c *cli.Context, words []string, options map[string]string, answer any, text func(io.Writer) error) error {
	if err := s3Commands(c)(c.Context, words, options, answer); err != nil {
		return err
	}
	return show(c, answer, text)
}

func s3Grant(c *cli.Context) error {
	args, err := operands(c, "DIRECTORY", "USER", "RIGHT")
	if err != nil {
		return err
	}
	return withTreeCommands(c, func(commands mon.S3Client) error {
		return s3ChangeWith(c, commands, append([]string{"s3", "grant"}, args...))
	})
}

func s3Change(c *cli.Context, words []string) error { return s3ChangeWith(c, s3Commands(c), words) }

func s3ChangeWith(c *cli.Context, commands mon.S3Client, words []string) error {
	var done mon.Changed
	if err := commands(c.Context, words, nil, &done); err != nil {
		return err
	}
	return show(c, &done, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "done%s\n", noteOf(done))
		return err
	})
}

func s3NewKey(c *cli.Context, words string) error {
	args, err := operands(c, "USER")
	if err != nil {
		return err
	}
	options := map[string]string{}
	for _, name := range []string{"display-name", "email", "uid", "gid", "access-key"} {
		if s := c.String(name); s != "" {
			options[name] = s
		}
	}
	if (c.String("access-key") == "") != (c.String("secret-key-file") == "") {
		return usageError("--access-key and --secret-key-file must be used together")
	}
	if path := c.String("secret-key-file"); path != "" {
		f := os.Stdin
		if path != "-" {
			if f, err = os.Open(path); err != nil {
				return err
			}
			defer f.Close()
		}
		b, err := io.ReadAll(io.LimitReader(f, 4096))
		if err != nil {
			return fmt.Errorf("read the secret key: %w", err)
		}
		options["secret-key"] = strings.TrimSpace(string(b))
	}
	var k mon.S3Key
	return s3Give(c, append(strings.Fields(words), args...), options, &k, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "user        %s\naccess key  %s\nsecret key  %s\n", k.User, k.Access, k.Secret)
		return err
	})
}

func s3SetQuota(c *cli.Context) error {
	args, err := operands(c, "USER", "SIZE")
	if err != nil {
		return err
	}
	n, err := units.ParseSize(args[1])
	if err != nil {
		return usageError("size %q: must be a number of bytes or a size such as 10GiB", args[1])
	}
	return s3Change(c, []string{"s3", "quota", "set", args[0], strconv.FormatUint(n, 10)})
}
