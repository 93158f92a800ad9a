package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
)

// option declares one setting of a mount. The declaration yields the flag, its
// form after -o (with dashes or underscores), the argument for the background
// process, and the warning when the setting has no effect.
type option struct {
	flag cli.Flag // nil if it exists only after -o
	name string   // if flag is nil
	bare bool     // a switch without a flag, which cannot be turned off

	aliases  []string // further names after -o
	flagWins bool     // over -o; otherwise -o wins

	// set is called with the flag's default, if it has one, and then with each
	// given value. A boolean flag's value is "true" or "false".
	set func(o *upOptions, value string) error

	// ignored, unless nil, says in which case the option has no effect, if that case applies.
	ignored func(o *upOptions) string
}

func (p *option) key() string {
	if p.flag != nil {
		return p.flag.Names()[0]
	}
	return p.name
}

func (p *option) isBool() bool {
	_, ok := p.flag.(*cli.BoolFlag)
	return ok
}

// values returns what the command line says of the option's flag, or the default.
func (p *option) values(c *cli.Context) []string {
	if _, list := p.flag.(*cli.StringSliceFlag); list {
		return c.StringSlice(p.key())
	}
	return []string{c.String(p.key())}
}

// setting is a value that was given for an option.
type setting struct {
	*option
	value string
}

// absolute returns the value with a file name made absolute, for a process in another directory.
func (s setting) absolute() string {
	prefix, path := "", s.value
	switch placeholder(s.flag) {
	case "NAME=FILE":
		name, file, _ := strings.Cut(s.value, "=")
		prefix, path = name+"=", file
	case "DIR", "FILE":
	default:
		return s.value
	}
	abs, err := filepath.Abs(path)
	if err != nil || path == "" {
		return s.value
	}
	return prefix + abs
}

func flagsOf(options []option) (flags []cli.Flag) {
	for _, p := range options {
		if p.flag != nil {
			flags = append(flags, p.flag)
		}
	}
	return flags
}

// apply sets the defaults, then the flags and the options after -o in the order of their precedence.
func (o *upOptions) apply(c *cli.Context, options []option) error {
	var weak, strong []setting
	for i := range options {
		p := &options[i]
		if p.flag == nil {
			continue
		}
		for _, value := range p.values(c) {
			switch given := c.IsSet(p.key()); {
			case given && p.flagWins && value != "":
				strong = append(strong, setting{p, value})
			case given:
				weak = append(weak, setting{p, value})
			case value != "" && value != "0":
				if err := p.set(o, value); err != nil {
					return err
				}
			}
		}
	}
	listed, err := parseOptionList(c.String("o"), options)
	if err != nil {
		return err
	}
	o.given = slices.Concat(weak, listed, strong)
	for _, s := range o.given {
		if err := s.set(o, s.value); err != nil {
			return err
		}
	}
	return nil
}

// splitOptions splits the argument of -o at commas, except those in a quoted SELinux context.
func splitOptions(list string) (items []string) {
	for part := range strings.SplitSeq(list, ",") {
		if last := len(items) - 1; last >= 0 && strings.HasPrefix(items[last], `context="`) && strings.Count(items[last], `"`) == 1 {
			items[last] += "," + part
		} else {
			items = append(items, part)
		}
	}
	return items
}

// parseOptionList parses the argument of -o, which includes what mount(8) passes
// on from /etc/fstab. It refuses unknown options, which could change the meaning of the mount.
func parseOptionList(list string, options []option) (settings []setting, _ error) {
	// These already apply, or are meant for mount(8).
	accepted := []string{"", "defaults", "auto", "noauto", "nofail", "nouser", "_netdev", "async", "comment",
		"noatime", "relatime", "nodiratime", "lazytime", "allow_other", "default_permissions"}
	for _, item := range splitOptions(list) {
		name, value, _ := strings.Cut(item, "=")
		if slices.Contains(accepted, name) || strings.HasPrefix(name, "x-") {
			continue
		}
		i := slices.IndexFunc(options, func(p option) bool {
			return p.key() == strings.ReplaceAll(name, "_", "-") || slices.Contains(p.aliases, name)
		})
		if i < 0 {
			return nil, usageError("unknown mount option %q", name)
		}
		value, err := options[i].listedValue(value)
		if err != nil {
			return nil, err
		}
		settings = append(settings, setting{&options[i], value})
	}
	return settings, nil
}

// listedValue checks the value that follows a switch after -o. It returns other options' values unchanged.
func (p *option) listedValue(value string) (string, error) {
	on := slices.Contains([]string{"", "true", "on", "yes", "1"}, strings.ToLower(value))
	switch {
	case p.bare && !on:
		return "", usageError("mount option %s=%s: %[1]s takes no value", p.key(), value)
	case !p.isBool():
		return switchValue(p.key(), value), nil
	case on || slices.Contains([]string{"false", off, "no", "0"}, strings.ToLower(value)):
		return strconv.FormatBool(on), nil
	}
	return "", usageError("mount option %s=%s: must be on or off", p.key(), value)
}

// has reports whether an option was given.
func (o *upOptions) has(name string) bool {
	return slices.ContainsFunc(o.given, func(s setting) bool { return s.key() == name })
}

// args returns the command line that makes `up` do the same, without the mount point.
func (o *upOptions) args() []string {
	args := []string{"up", "--data", o.Data}
	if o.Conf != "" {
		args = []string{"up", "--conf", o.Conf}
	}
	args = append(args, "--log-file", o.logFile)
	var list []string
	for _, s := range o.given {
		switch name := s.key(); {
		case name == "data" || name == "conf" || name == "log-file":
		case s.flag == nil:
			list = append(list, strings.TrimSuffix(name+"="+s.value, "="))
		case s.isBool():
			args = append(args, "--"+name+"="+s.value)
		default:
			args = append(args, "--"+name, s.absolute())
		}
	}
	if len(list) > 0 {
		args = append(args, "-o", strings.Join(list, ","))
	}
	return args
}

// warnIgnored prints a warning for each given option that has no effect.
func (o *upOptions) warnIgnored(c *cli.Context) (err error) {
	warned := map[*option]bool{}
	for _, s := range o.given {
		if s.ignored == nil || warned[s.option] {
			continue
		}
		warned[s.option] = true
		if why := s.ignored(o); why != "" {
			err = cmp.Or(err, warn(c.App.ErrWriter, fmt.Sprintf("option %s has no effect %s", s.key(), why)))
		}
	}
	return err
}
