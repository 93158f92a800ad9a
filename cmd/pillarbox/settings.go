package main

import (
	"context"
	"errors"
	"flag"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/settings"
	"pillarbox/objstore/fault"
)

// withSettings adds --settings to a command. Before the command runs, each flag
// that the command line and the environment leave unset gets its value from a table of the file.
func withSettings(table string, cmd *cli.Command) *cli.Command {
	cmd.Flags = append(cmd.Flags, &cli.StringFlag{Name: "settings", Usage: "read options from the table [" + table + "] of the settings `FILE`; the command line overrides it"})
	if table == "osd" {
		cmd.Flags = append(cmd.Flags, &cli.StringFlag{Name: "instance", Usage: "with --settings: also read the table [osd.`NAME`], which overrides [osd]"})
	}
	before, action := cmd.Before, cmd.Action
	cmd.Before, cmd.Action = nil, func(c *cli.Context) error {
		list, err := readSettings(c, table)
		if err != nil {
			return err
		}
		c.Context = context.WithValue(c.Context, overriddenKey{}, overriddenKeys(c))
		c, origins, err := applySettings(c, list)
		if err == nil {
			err = reviewFlags(c)
		}
		if err == nil && before != nil {
			err = before(c)
		}
		if err == nil {
			err = action(c)
		}
		return origins.explain(err)
	}
	return cmd
}

// overriddenKey is the context key of overriddenKeys, from before the file was applied.
type overriddenKey struct{}

// backgroundArgs returns the command line of a background mount, without the mount point. It
// leaves the settings in their file, so that a reload reads them again.
func (o *upOptions) backgroundArgs(c *cli.Context) ([]string, error) {
	overridden, ok := c.Context.Value(overriddenKey{}).(map[string]bool)
	if !ok || !c.IsSet("settings") {
		return o.args(), nil
	}
	file, err := filepath.Abs(c.String("settings"))
	own := *o
	own.given = slices.DeleteFunc(slices.Clone(o.given), func(s setting) bool { return !overridden[s.key()] })
	args := own.args()
	if !overridden["data"] {
		args = slices.Delete(args, 1, 3) // the store
	}
	return append(args, "--settings", file), err
}

// readSettings returns the settings that --settings and --instance select.
func readSettings(c *cli.Context, table string) ([]settings.Setting, error) {
	switch {
	case c.IsSet("instance") && (!c.IsSet("settings") || c.String("instance") == ""):
		return nil, usageError("--instance needs a NAME and --settings FILE")
	case !c.IsSet("settings"):
		return nil, nil
	}
	file, err := settings.Load(c.String("settings"), settingsSchema())
	if err != nil {
		return nil, err
	}
	list, err := file.Settings(table, c.String("instance"))
	if err == nil && hasMountpoint(table) && c.NArg() == 0 && !slices.ContainsFunc(list, func(s settings.Setting) bool { return s.Key == mountpointKey }) {
		err = usageError("%s: set %s in [%s], or pass MOUNTPOINT", c.String("settings"), mountpointKey, table)
	}
	return list, err
}

// applySettings sets the flags that are not overridden. The returned context also has the file's mount point as its operand.
func applySettings(c *cli.Context, list []settings.Setting) (*cli.Context, origins, error) {
	overridden, from, result := overriddenKeys(c), origins{}, c
	for _, s := range list {
		var err error
		switch {
		case s.Key == mountpointKey:
			if c.NArg() == 0 {
				result, err = replaceOperands(c, s.Values[0])
			}
		case s.Key == optionsKey:
			items := slices.DeleteFunc(splitOptions(s.Values[0]), func(item string) bool { return overridden[optionKey(item)] })
			for _, item := range items {
				from[optionKey(item)] = s.Place
			}
			err = c.Set("o", strings.Join(append(items, c.String("o")), ","))
		case !overridden[s.Key]:
			from[s.Key] = s.Place
			for _, value := range s.Values {
				err = errors.Join(err, c.Set(s.Key, flagValue(c.Command, s.Key, value)))
			}
		}
		if err != nil {
			return nil, nil, s.Place.Errorf("%s: %w", s.Key, err)
		}
	}
	return result, from, nil
}

// overriddenKeys returns the keys that flags, environment variables or -o have set.
func overriddenKeys(c *cli.Context) map[string]bool {
	keys := map[string]bool{}
	for _, name := range c.LocalFlagNames() {
		keys[name] = true
	}
	for _, item := range splitOptions(c.String("o")) {
		keys[optionKey(item)] = true
	}
	if c.Command.ArgsUsage == "MOUNTPOINT" && (keys["data"] || keys["conf"] || c.NArg() == 2) { // each selects the store
		keys["data"], keys["conf"] = true, true
	}
	if c.Command.ArgsUsage == "[MOUNTPOINT]" && c.Args().Present() { // the operand selects the store
		keys["data"] = true
	}
	return keys
}

// optionKey returns the name of the option that one item after -o sets, or "".
func optionKey(item string) string {
	if given, _ := parseOptionList(item, allMountOptions()); len(given) > 0 {
		return given[0].key()
	}
	return ""
}

// replaceOperands returns a context with the flags of c and other operands.
func replaceOperands(c *cli.Context, args ...string) (*cli.Context, error) {
	set := flag.NewFlagSet(c.Command.Name, flag.ContinueOnError)
	child := cli.NewContext(c.App, set, c)
	child.Command = c.Command
	return child, set.Parse(append([]string{"--"}, args...))
}

// origins records where the settings file set each flag.
type origins map[string]settings.Place

var flagInText = regexp.MustCompile(`(?:^|[ (])--([a-z0-9-]+)`)

// explain adds the file and line to a usage error that names a flag from the settings file.
// The commands validate their flags in one place, whichever way they were set.
func (o origins) explain(err error) error {
	if fault.Of(err) != fault.Usage {
		return err
	}
	for _, match := range flagInText.FindAllStringSubmatch(err.Error(), -1) {
		if place, ok := o[match[1]]; ok {
			return place.Errorf("%w", err)
		}
	}
	return err
}
