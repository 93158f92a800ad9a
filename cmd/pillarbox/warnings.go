package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// ignoredBecause says why an option that was given has no effect; "" if it has one.
func (o *upOptions) ignoredBecause(name string) string {
	s3 := name == "s3" && o.s3.addr != s3Off || strings.HasPrefix(name, "s3-")
	switch {
	case s3 && o.conf != "":
		return "with --conf; run 'pillarbox s3' to serve S3"
	case s3 && o.s3.addr == s3Off:
		return "with --s3 off"
	case name == "volume-depth" && o.conf != "":
		return "with --conf; 'pillarbox init' sets a cluster's volume depth"
	case name == "timeout" && o.conf == "":
		return "with --data"
	case slices.Contains([]string{"cache-size", "cache-free", "cache-ahead"}, name) && o.cache.dir == "":
		return "without --cache-dir"
	}
	return ""
}

// warnIgnored prints a warning for each flag or mount option that has no effect.
func (o *upOptions) warnIgnored(c *cli.Context) error {
	names := c.LocalFlagNames()
	for option := range strings.SplitSeq(c.String("o"), ",") {
		name, _, _ := strings.Cut(option, "=")
		names = append(names, strings.ReplaceAll(name, "_", "-"))
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if why := o.ignoredBecause(name); why != "" {
			if err := warn(c.App.ErrWriter, fmt.Sprintf("option %s has no effect %s", name, why)); err != nil {
				return err
			}
		}
	}
	return nil
}

func warn(w io.Writer, text string) error {
	_, err := fmt.Fprintln(w, "pillarbox: warning:", text)
	return err
}
