package recovery

import (
	"context"
	"errors"
	"os"
)

// Disk is an optional extension of Store.
type Disk interface {
	// Pace runs a step of local I/O within the OSD's budget for background work.
	Pace(ctx context.Context, step func() error) error
	// TempFile creates a file that disappears when it is closed.
	TempFile() (*os.File, error)
}

// noDisk stands in for a Store that is no Disk.
type noDisk struct{}

func (noDisk) Pace(_ context.Context, step func() error) error { return step() }

func (noDisk) TempFile() (*os.File, error) { return nil, errors.ErrUnsupported }

func diskOf(store Store) Disk {
	if d, ok := store.(Disk); ok {
		return d
	}
	return noDisk{}
}
