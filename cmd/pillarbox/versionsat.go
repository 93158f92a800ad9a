package main

import (
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/offsite/shipping"
)

func versionsAtFlag() cli.Flag {
	return &cli.StringFlag{Name: "versions-at", Usage: "read a versioned S3 bucket as it was at `TIME`, before its objects were deleted or overwritten"}
}

// sourceLocation returns the location that --from and --versions-at select.
func sourceLocation(c *cli.Context) (string, error) {
	at, err := parseTime("versions-at", c.String("versions-at"), time.Now())
	return shipping.VersionsAt(c.String("from"), at), err
}
