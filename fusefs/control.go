package fusefs

import (
	"errors"
	"os"

	"pillarbox/fusefs/internal/conn"
)

// Ended reports whether the kernel has ended the connection, or this process has closed it.
// From then on, Dev may be the number of another mount.
func (c *Connection) Ended() bool {
	return conn.Ended(c.Device)
}

// WriteControl writes to a file in /sys whose path contains the mount's device number.
// It does nothing if the connection has ended.
//
// The kernel ends a connection before it reuses the number, and an open control file stays
// with its mount. The file is therefore ours if the connection has outlasted the open.
func (c *Connection) WriteControl(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	switch {
	case c.Ended():
		err = nil
	case err == nil:
		_, err = f.WriteString(value)
	}
	if f != nil {
		err = errors.Join(err, f.Close())
	}
	return err
}
