package merge

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"net/mail"
	"strings"

	"golang.org/x/text/encoding/htmlindex"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/decompress"
)

const (
	maxHeader = 256 << 10
	maxStart  = 1 << 20 // bzip2 needs a whole block
)

// errNoHeader replaces the parser's error, which quotes the data.
var errNoHeader = errors.New("the message has no readable header")

// ReadHeaders fills in the sender and subject of each item from List, or its Error.
// It ignores files that are not messages.
func ReadHeaders(ctx context.Context, items []Item) {
	all := make([]*Item, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	mailmerge.InParallel(all, func(it *Item) { it.readHeader(ctx) })
}

func (it *Item) readHeader(ctx context.Context) {
	if f := it.file; !f.IsMessage() || !f.Attr.IsRegular() {
		return
	}
	start, err := it.file.Offer().Text(ctx, maxStart)
	if err == nil {
		it.From, it.Subject, err = parseHeader([]byte(start))
	}
	if err != nil {
		it.Error = err.Error()
	}
}

// parseHeader returns the decoded sender and subject.
func parseHeader(start []byte) (from, subject string, err error) {
	header, err := headerOf(start)
	return decodeHeader(header.Get("From")), decodeHeader(header.Get("Subject")), err
}

// headerOf reads the start of a message, which Dovecot may have compressed.
func headerOf(start []byte) (mail.Header, error) {
	if wrapping := mailmerge.Wrapping(string(start)); wrapping != "" {
		return nil, errors.New("the mail server has " + wrapping)
	}
	text, _, err := decompress.Reader(bytes.NewReader(start), decompress.SmallWindow)
	if err != nil {
		return nil, errNoHeader
	}
	message, err := mail.ReadMessage(io.LimitReader(text, maxHeader))
	if err != nil {
		return nil, errNoHeader
	}
	return message.Header, nil
}

// DeliveryOf is the same for all edits of a message, also after a script has replaced a domain in it. It has the Message-ID
// up to its @, or else the subject, and the times of the sending and of each hop. It is "" if the header has none of those.
func DeliveryOf(ctx context.Context, f mailmerge.File) (string, error) {
	start, err := f.Text(ctx, maxStart)
	if err != nil {
		return "", err
	}
	header, _ := headerOf([]byte(start))
	id, _, _ := strings.Cut(header.Get("Message-ID"), "@")
	parts := []string{cmp.Or(id, header.Get("Subject")), header.Get("Date")}
	for _, hop := range header["Received"] {
		parts = append(parts, hop[strings.LastIndex(hop, ";")+1:])
	}
	return strings.TrimSpace(strings.Join(parts, "\n")), nil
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
