package main

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/settings"
)

func settingsCommand() *cli.Command {
	return &cli.Command{
		Name: "settings", Usage: "check a settings file",
		Subcommands: []*cli.Command{{
			Name: "check", Usage: "check the syntax, keys and value types of a settings file", ArgsUsage: "FILE",
			Description: "The command starts nothing. A service checks the remaining constraints when it starts, such as whether its directories exist.",
			Flags:       []cli.Flag{formatFlag()},
			Action:      checkSettings,
		}},
	}
}

func checkSettings(c *cli.Context) error {
	given, err := operands(c, "FILE")
	if err != nil {
		return err
	}
	if _, err := settings.Load(given[0], settingsSchema()); err != nil {
		return err
	}
	result := struct {
		Valid bool `json:"valid"`
	}{true}
	return show(c, result, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, "the settings are valid")
		return err
	})
}
