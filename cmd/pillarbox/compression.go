package main

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func compressionCommand() *cli.Command {
	set := func(op monapi.Command[monapi.None, monapi.Changed], usage string) *cli.Command {
		return onStore(&cli.Command{
			Name: lastWord(op.Name), Usage: usage, Flags: reportFlags(),
			Action: noOperands(func(c *cli.Context) error { return setCompression(c, op) }),
		})
	}
	return &cli.Command{Name: "compression", Usage: "turn compression on or off, and compress existing mail", Subcommands: []*cli.Command{
		onStore(&cli.Command{Name: "status", Usage: "show the compression mode", Flags: reportFlags(), Action: noOperands(showCompression)}),
		set(monapi.CompressionOn, "compress the mail of all accounts (the default of a new store)"),
		set(monapi.CompressionOff, "store new mail uncompressed; compressed mail stays readable"),
		onStore(convertCommand()),
	}}
}

func setCompression(c *cli.Context, op monapi.Command[monapi.None, monapi.Changed]) error {
	if _, err := ask(c, op, monapi.None{}); err != nil {
		return err
	}
	return showCompression(c)
}

// compressionStatus is the output of "compression status".
type compressionStatus struct {
	Mode   string `json:"mode"`   // on, off or unset
	Base64 bool   `json:"base64"` // the base64 codec is enabled
}

func showCompression(c *cli.Context) error {
	cm, err := query(c, selector(c), (*admin.Store).Map)
	if err != nil {
		return err
	}
	st := compressionStatus{Mode: cmp.Or(string(cm.Compression.Mode), "unset"), Base64: cm.Format >= objstore.WitnessFormat}
	note := ""
	if cm.Compression.Mode == objstore.CompressionUnset {
		note = " (only encrypted accounts are compressed)"
	}
	return showf(c, st, "compression  %s%s\n", st.Mode, note)
}
