package mailmerge

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
)

const (
	// deliveryTime is how long a delivery agent takes to write a message, and uploadTime a mail program.
	deliveryTime = 2 * time.Second
	uploadTime   = time.Minute
)

// SeemsOverwritten judges a Maildir message of which no earlier copy is known. It compares
// the time of the last write with that of the creation, and the size with the one in the name.
func (c *Comparer) SeemsOverwritten(ctx context.Context, l *Live) (bool, error) {
	a, second, name := l.Attr, int64(time.Second), path.Base(l.Path)
	size, _, _ := strings.Cut(maildir.SizeFields(name), ",")
	stated, fits := strings.HasPrefix(size, "S="), size == fmt.Sprint("S=", a.Size)
	_, afterSize, _ := strings.Cut(name, ",S=")
	renamed := strings.Contains(afterSize, ".") // it has gained an extension
	switch written := time.Duration(a.Mtime - a.Atime); {
	case !a.IsRegular():
		return false, nil
	case renamed && !fits: // as by gzip, which keeps the time
		return true, nil
	case a.Mtime <= a.Atime || a.Mtime > a.Ctime || a.Mtime%second == 0: // a program has set the time
		return false, nil
	case a.Atime%second == 0: // Dovecot sets both times when it has saved a message
		return true, nil
	case !stated:
		return written > deliveryTime, nil
	case written > deliveryTime && (renamed || a.Mtime == a.Ctime): // an upload ends with a rename, which changes the ctime
		return true, nil
	case fits || written > uploadTime:
		return written > uploadTime, nil
	}
	d, err := c.Live.Of(ctx, a)
	return d.Err == nil && d.wrapping == "", err
}
