package merge

import (
	"context"
	"strings"

	"pillarbox/internal/core/maildir"
)

// Key is the same for a Maildir message in the trash and in each backup, while its folder keeps its path.
func (f *File) Key() string { return f.Item().Folder + "/" + maildir.UniqueName(f.Name) }

// SdboxHeader returns the sender and the subject of a message in an sdbox.
func (f *File) SdboxHeader(ctx context.Context) (from, subject string, _ error) {
	start, err := f.Offer().Text(ctx, maxStart)
	if err != nil {
		return "", "", err
	}
	lines := strings.SplitN(start, "\n", 3) // the headers of the file and of the message precede the text
	if len(lines) < 3 {
		return "", "", errNoHeader
	}
	return parseHeader([]byte(lines[2]))
}
