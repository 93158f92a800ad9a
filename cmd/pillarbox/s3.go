package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/mon"
)

const (
	s3Addr        = "127.0.0.1:7480" // the port of Ceph's gateway
	s3Off         = "off"
	s3Drain       = 30 * time.Second // how long requests may go on when a gateway ends
	s3UsersFresh  = 5 * time.Second  // how old the users known may be
	s3HealthTime  = 3 * time.Second
	s3HeaderTime  = 20 * time.Second
	s3IdleTime    = 2 * time.Minute
	s3HeaderBytes = 64 << 10

	// A request that streams a body costs less than 64 MiB of a gateway's memory:
	// what is buffered of it, the same again on its way, and what waits for the
	// garbage collector, which therefore runs earlier than usual.
	s3PerRequest = 8 << 20
	s3Garbage    = 25 // percent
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
		Flags: append([]cli.Flag{confFlag(), metricsFlag(), keyFileFlag(), poolFlag(), &cli.StringFlag{Name: "addr", Value: s3Addr, Usage: "`HOST:PORT` to serve on"}}, append(s3Flags(), logFlags()...)...),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			return runS3(c)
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

// s3Flags are those of everything that serves S3.
func s3Flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "s3-domain", Usage: "domain `NAME` for virtual-hosted-style requests (bucket.NAME); may be repeated"},
		&cli.StringFlag{Name: "s3-region", Value: "us-east-1", Usage: "`REGION` reported to S3 clients"},
		&cli.StringFlag{Name: "s3-access-log", Usage: "write an S3 server access log to `FILE`"},
		&cli.StringFlag{Name: "s3-tls-cert", Usage: "TLS certificate `FILE` (PEM); without it the gateway uses plain HTTP"},
		&cli.StringFlag{Name: "s3-tls-key", Usage: "TLS private key `FILE`"},
		&cli.DurationFlag{Name: "s3-lifecycle-day", Value: 24 * time.Hour, Hidden: true, Usage: "length of a day in lifecycle rules, for tests"},
	}
}

func lastWord(s string) string { return s[strings.LastIndexByte(s, ' ')+1:] }

// s3Give gives a command about S3 to a cluster's monitors or a store of one host.
func s3Give(c *cli.Context, words []string, options map[string]string, answer any, text func(io.Writer) error) error {
	data := c.String("data")
	if data == "" {
		return give(c, words, options, answer, text)
	}
	if err := commandAt(c.Context, data, words, options, answer); err != nil {
		return err
	}
	return show(c, answer, text)
}

func s3Change(c *cli.Context, words []string) error { return s3ChangeWith(c, words, nil) }

func s3ChangeWith(c *cli.Context, words []string, options map[string]string) error {
	var done mon.Changed
	return s3Give(c, words, options, &done, func(w io.Writer) error {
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
	n, err := humanize.ParseBytes(args[1])
	if err != nil {
		return usageError("size %q: must be a number of bytes or a size such as 10GiB", args[1])
	}
	return s3Change(c, []string{"s3", "quota", "set", args[0], strconv.FormatUint(n, 10)})
}
