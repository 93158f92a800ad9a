package trash

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"mime"
	"net/mail"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/text/encoding/htmlindex"

	"pillarbox/objstore"
)

// Item is a deleted file.
type Item struct {
	Deleted time.Time `json:"deleted"`
	Folder  string    `json:"folder"` // the directory; for a message, the one that holds cur and new
	Name    string    `json:"name"`
	Path    string    `json:"path"`
	Size    uint64    `json:"size"`

	From    string `json:"from,omitempty"`
	Subject string `json:"subject,omitempty"`
	Error   string `json:"error,omitempty"` // why the file could not be read or restored

	file *file // set by List
}

func (f *file) item() Item {
	it := Item{Deleted: time.Unix(0, f.Deleted), Folder: f.dir.path, Name: f.Name, Path: f.path(), Size: f.Attr.Size}
	if f.isMessage() {
		it.Folder = filepath.Dir(f.dir.path)
	}
	return it
}

// List returns the deleted files at or below the path, oldest first. It leaves out a mail
// server's indexes. With headers, it reads the sender and subject of each message.
func (m *Mount) List(ctx context.Context, p Period, headers bool) ([]Item, error) {
	items := []Item{}
	err := m.eachTree(ctx, func(t *tree) error {
		for _, f := range t.files {
			if f.isControl() || !m.selects(p, f.path(), f.Deleted) {
				continue
			}
			it := f.item()
			if it.file = f; headers {
				m.ReadHeaders(ctx, &it)
			}
			items = append(items, it)
		}
		return ctx.Err()
	})
	slices.SortStableFunc(items, func(a, b Item) int { return a.Deleted.Compare(b.Deleted) })
	return items, err
}

// ReadHeaders fills in the sender and subject of an item from List, or its Error.
// It ignores files that are not messages.
func (m *Mount) ReadHeaders(ctx context.Context, it *Item) {
	if f := it.file; f.isMessage() && f.Attr.Mode&objstore.ModeType == objstore.ModeRegular {
		if err := m.readHeaders(ctx, f, it); err != nil {
			it.Error = err.Error()
		}
	}
}

func (m *Mount) readHeaders(ctx context.Context, f *file, it *Item) error {
	const maxHeader = 256 << 10
	var start bytes.Buffer
	if err := m.read(ctx, &start, f, maxHeader); err != nil {
		return err
	}
	message, err := mail.ReadMessage(&start)
	if err != nil {
		return err
	}
	it.From, it.Subject = decodeHeader(message.Header.Get("From")), decodeHeader(message.Header.Get("Subject"))
	return nil
}

// decodeHeader decodes encoded words, or returns the value as it is if that fails.
func decodeHeader(value string) string {
	decoder := mime.WordDecoder{CharsetReader: func(charset string, in io.Reader) (io.Reader, error) {
		encoding, err := htmlindex.Get(charset)
		if err != nil {
			return nil, err
		}
		return encoding.NewDecoder().Reader(in), nil
	}}
	decoded, _ := decoder.DecodeHeader(value)
	return cmp.Or(decoded, value)
}
