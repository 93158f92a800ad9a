package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/settings"
	"pillarbox/internal/core/units"
)

// The table of the mount, and its two keys that are not long flags.
const (
	mountTable    = "mount"
	mountpointKey = "mountpoint"
	optionsKey    = "options"
)

// settingsTable ties a table of the settings file to the command whose flags are its keys.
type settingsTable struct {
	name    string
	command func() *cli.Command
	parse   cli.ActionFunc // validates the command's flags, and starts nothing
}

func settingsTables() []settingsTable {
	return []settingsTable{
		{mountTable, upCommand, checkMountSettings},
		{"mon", monCommand, func(c *cli.Context) error { return errorOf(parseMonitor(c)) }},
		{"osd", osdCommand, checkOSDSettings},
		{"s3", s3Command, func(c *cli.Context) error { return errorOf(parseGateway(c)) }},
		{"ship", shipCommand, func(c *cli.Context) error { return cmp.Or(errorOf(daemonOptions(c)), errorOf(parseShipper(c))) }},
		{"replicate", replicateCommand, func(c *cli.Context) error { return cmp.Or(errorOf(daemonOptions(c)), errorOf(parseReplicator(c))) }},
		{"backup", backupCommand, func(c *cli.Context) error { return errorOf(parseBackup(c)) }},
		{dashboardTable, dashboardCommand, func(c *cli.Context) error { return errorOf(parseDashboard(c)) }},
	}
}

func hasMountpoint(table string) bool { return table == mountTable || table == dashboardTable }

func errorOf[T any](_ T, err error) error { return err }

// refusedKeys gives the reason for each flag that the settings file must not set.
var refusedKeys = map[string]string{
	"token":    "it is a secret; put it in a file and set token-file",
	"alone":    oneStartOnly,
	"db-lost":  oneStartOnly,
	"lost":     oneStartOnly,
	"restored": oneStartOnly,
	"yes":      oneStartOnly,

	"accept-loss": oneStartOnly,
}

const oneStartOnly = "it is meant for one start and can lose data; pass it on the command line"

// settingsSchema derives the keys of the settings file from the commands' visible flags.
func settingsSchema() settings.Schema {
	schema := settings.Schema{Tables: map[string]settings.Table{}, Suggest: closestName}
	for _, table := range settingsTables() {
		keys := map[string]settings.Key{}
		for _, f := range table.command().VisibleFlags() {
			if name := f.Names()[0]; len(name) > 1 {
				keys[name] = settingsKey(f)
			}
		}
		if hasMountpoint(table.name) {
			keys[mountpointKey] = settings.Key{Check: checkAbsolute}
		}
		if table.name == mountTable {
			keys[optionsKey] = settings.Key{Check: checkOptionList}
		}
		schema.Tables[table.name] = settings.Table{Keys: keys, Instances: table.name == "osd"}
	}
	return schema
}

func settingsKey(f cli.Flag) settings.Key {
	key := settings.Key{Refused: refusedKeys[f.Names()[0]], Check: pathCheck(f)}
	switch f.(type) {
	case *cli.BoolFlag:
		key.Type = settings.Bool
	case *cli.IntFlag:
		key.Type = settings.Integer
	case *cli.Float64Flag:
		key.Type = settings.Number
	case *cli.StringSliceFlag:
		key.Type = settings.Strings
	case *cli.DurationFlag:
		key.Check = checkDuration
	}
	return key
}

// placeholder returns the name that a flag's help gives to its value, such as DIR.
func placeholder(f cli.Flag) string {
	doc, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	_, rest, _ := strings.Cut(doc.GetUsage(), "`")
	name, _, _ := strings.Cut(rest, "`")
	return name
}

// pathCheck returns the check for a flag that names a file, or nil. A relative path
// would mean one file under systemd and another in a shell.
func pathCheck(f cli.Flag) func(string) error {
	switch placeholder(f) {
	case "DIR", "FILE", "LOCATION":
		return checkAbsolute
	case "NAME=FILE":
		return func(value string) error {
			name, path, _ := strings.Cut(value, "=")
			if name == "" || path == "" || strings.Contains(value, ",") {
				return fmt.Errorf("%q must be NAME=FILE, without a comma", value)
			}
			return checkAbsolute(path)
		}
	}
	return nil
}

func checkAbsolute(path string) error {
	if path != "" && !filepath.IsAbs(path) {
		return fmt.Errorf("%q must be an absolute path", path)
	}
	return nil
}

func checkDuration(value string) error { return errorOf(units.ParseDuration(value)) }

func checkOptionList(list string) error {
	options := allMountOptions()
	for _, item := range splitOptions(list) {
		given, err := parseOptionList(item, options)
		if err == nil && len(given) > 0 {
			err = checkOption(given[0])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func checkOption(s setting) error {
	if s.key() == "remount" || s.key() == "yes" {
		return errors.New(s.key() + " is not allowed in the settings file")
	}
	if check := pathCheck(s.flag); check != nil {
		if err := check(s.value); err != nil {
			return err
		}
	}
	return s.set(&upOptions{}, s.value)
}

func allMountOptions() []option { return mountOptions(&cli.StringFlag{Name: "log-file"}) }
