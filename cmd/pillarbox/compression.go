package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/moncmd"
	"pillarbox/internal/monop"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func compressionCommand() *cli.Command {
	flags := func() []cli.Flag {
		return append(reportFlags(), &cli.BoolFlag{Name: "force", Usage: "raise the cluster map format although older clients are connected"})
	}
	set := func(mode objstore.CompressionMode, usage string) *cli.Command {
		return onStore(&cli.Command{
			Name: string(mode), Usage: usage, Flags: flags(),
			Description: "This raises the cluster map to format 9, which older releases cannot read.",
			Action:      func(c *cli.Context) error { return setCompression(c, mode) },
		})
	}
	return &cli.Command{Name: "compression", Usage: "turn compression on or off, and compress existing mail", Subcommands: []*cli.Command{
		onStore(&cli.Command{Name: "status", Usage: "show the compression mode", Flags: reportFlags(), Action: showCompression}),
		set(objstore.CompressionOn, "compress the mail of all accounts (the default of a new store)"),
		set(objstore.CompressionOff, "store new mail uncompressed; compressed mail stays readable"),
		onStore(&cli.Command{
			Name: "enable-base64", Usage: "store new base64 attachments decoded, which takes less CPU time than zstd", Flags: flags(),
			Description: "This raises the cluster map to format 10, which older releases cannot read. It cannot be undone.",
			Action:      enableBase64,
		}),
		onStore(convertCommand()),
	}}
}

func setCompression(c *cli.Context, mode objstore.CompressionMode) error {
	if _, err := operands(c); err != nil {
		return err
	}
	op := monop.CompressionOn
	if mode == objstore.CompressionOff {
		op = monop.CompressionOff
	}
	if _, err := query(c, selector(c), func(s *admin.Store, ctx context.Context) (mon.Changed, error) {
		return op.Call(ctx, s.Command, moncmd.Switch{Force: c.Bool("force")})
	}); err != nil {
		return err
	}
	return showCompression(c)
}

func enableBase64(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	changed, err := query(c, selector(c), func(s *admin.Store, ctx context.Context) (mon.Changed, error) {
		return monop.CompressionBase64.Call(ctx, s.Command, moncmd.Switch{Force: c.Bool("force")})
	})
	if err != nil {
		return err
	}
	return show(c, changed, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "the base64 codec is enabled")
		return err
	})
}

// compressionStatus is the output of "compression status".
type compressionStatus struct {
	Mode   string `json:"mode"`   // on, off or unset
	Base64 bool   `json:"base64"` // the base64 codec is enabled
}

func showCompression(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	cm, err := query(c, selector(c), (*admin.Store).Map)
	if err != nil {
		return err
	}
	st := compressionStatus{Mode: cmp.Or(string(cm.Compression.Mode), "unset"), Base64: cm.Allows(objstore.FeatureBase64)}
	return show(c, st, func(w io.Writer) error {
		note := ""
		if cm.Compression.Mode == objstore.CompressionUnset {
			note = " (only encrypted accounts are compressed)"
		}
		_, err := fmt.Fprintf(w, "compression  %s%s\n", st.Mode, note)
		return err
	})
}
