package main

import (
	"errors"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/grace"
	"pillarbox/objstore"
)

func shortenNowFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Usage: "apply a shorter retention now instead of after three days"}
}

func warnPending(c *cli.Context, list ...objstore.Shortening) (err error) {
	for _, s := range list {
		err = errors.Join(err, warn(c.App.ErrWriter, "pending: "+grace.Describe(s)+"; "+grace.Advice))
	}
	return err
}

// namingPending runs a change of a trash rule or a hold, and then warns if it does not apply yet.
func namingPending(change func(*cli.Context, *admin.Store) error) func(*cli.Context, *admin.Store) error {
	return func(c *cli.Context, s *admin.Store) error {
		if err := change(c, s); err != nil || c.Bool("yes") {
			return err
		}
		list, err := s.Shortenings(c.Context)
		return errors.Join(err, warnPending(c, list...))
	}
}

// pendingRows returns the rows of `status` about shortenings, for a tabwriter.
func pendingRows(list []objstore.Shortening) (text string) {
	for _, s := range list {
		text += "pending\t" + grace.Describe(s) + "\n"
	}
	return text
}
