package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/grace"
	"pillarbox/internal/core/units"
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

// reportPendingRetention warns that the retention of backups will shrink. A store that adopts a
// location has no retention for it yet, so it only states when the backups start to expire.
func reportPendingRetention(c *cli.Context, s objstore.Shortening, adopted bool) error {
	if adopted && s.From == 0 {
		_, err := fmt.Fprintf(c.App.ErrWriter, "all backups are kept for at least %dh; after that, those older than the retention of %s expire\n",
			s.LeftSeconds/3600, units.Retention(time.Duration(s.To)*time.Second))
		return err
	}
	return warn(c.App.ErrWriter, "pending: "+grace.Describe(s)+"; set it back to cancel, or add --yes to 'pillarbox backup' to apply it now")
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
