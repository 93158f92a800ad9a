package trash

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/decompress"
	"pillarbox/internal/mailserver/doveadm"
)

// An export has each file as it is stored. For a Maildir message that is compressed or encrypted, it also has the text.
const textPart = "text"

const magicSize = 16

var errStillEncoded = errors.New("this Dovecot lacks the plugin or the format, and shows it as it is stored")

// encoded is an exported message that only Dovecot can read.
type encoded struct {
	name  string // in the export
	mtime time.Time
}

// addText decompresses an exported message, or leaves it to addEncoded.
func (x *export) addText(accountOf func() string, name string, mtime time.Time) error {
	f, err := x.root.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	start := make([]byte, magicSize)
	n, err := f.ReadAt(start, 0)
	if err != nil && err != io.EOF {
		return err
	}
	if mailmerge.Wrapping(string(start[:n])) != "" {
		account := accountOf()
		x.encoded[account] = append(x.encoded[account], encoded{name, mtime})
		return nil
	}
	text, format, err := decompress.Reader(f, decompress.SmallWindow)
	if err != nil || format == decompress.None { // a sender may have chosen the first bytes
		return nil
	}
	return x.writeText(name, mtime, text)
}

func (x *export) writeText(name string, mtime time.Time, text io.Reader) error {
	path := filepath.Join(textPart, name)
	_, err := x.write(path, path, mtime, func(w io.Writer) error { _, err := io.Copy(w, text); return err })
	return err
}

// addEncoded has Dovecot read the remaining messages with their users' keys.
func (x *export) addEncoded(ctx context.Context, server *doveadm.Server) error {
	for _, account := range slices.Sorted(maps.Keys(x.encoded)) {
		u, absent := server.User(ctx, account)
		for batch := range slices.Chunk(x.encoded[account], doveadm.MessagesPerImport) {
			var err error
			if absent == nil {
				err = x.decode(ctx, u, batch)
			} else {
				err = x.skipTexts(batch, absent)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// decode halves a batch that fails, so that one message does not cost the others.
func (x *export) decode(ctx context.Context, u *doveadm.User, batch []encoded) error {
	var failure error // of the export itself
	done := map[int]bool{}
	unreadable := u.Stage(slog.Default(), func(dir string) error {
		dir = filepath.Join(dir, "folder")
		if failure = x.stage(dir, batch); failure != nil {
			return failure
		}
		return u.Decode(ctx, dir, func(name string, text io.Reader) error {
			i, err := strconv.Atoi(name)
			if err != nil {
				return err
			}
			shown := bufio.NewReader(text)
			start, _ := shown.Peek(magicSize) // the copy reports an error
			if mailmerge.Wrapping(string(start)) != "" {
				return errStillEncoded
			}
			done[i], failure = true, x.writeText(batch[i].name, batch[i].mtime, shown)
			return failure
		})
	})
	var rest []encoded
	for i, e := range batch {
		if !done[i] {
			rest = append(rest, e)
		}
	}
	switch {
	case failure != nil || ctx.Err() != nil || len(rest) == 0:
		return errors.Join(failure, context.Cause(ctx))
	case len(batch) == 1 || unreadable == nil:
		return x.skipTexts(rest, unreadable)
	}
	for half := range slices.Chunk(rest, (len(rest)+1)/2) {
		if err := x.decode(ctx, u, half); err != nil {
			return err
		}
	}
	return nil
}

// stage names each message by its place in the batch.
func (x *export) stage(dir string, batch []encoded) error {
	if err := os.MkdirAll(filepath.Join(dir, "cur"), 0o700); err != nil {
		return err
	}
	for i, e := range batch {
		from, err := x.root.Open(e.name)
		if err != nil {
			return err
		}
		to, err := os.Create(filepath.Join(dir, "cur", strconv.Itoa(i)))
		if err == nil {
			_, err = io.Copy(to, from)
			err = errors.Join(err, to.Close())
		}
		if err := errors.Join(err, from.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (x *export) skipTexts(messages []encoded, cause error) error {
	if cause == nil {
		cause = errors.New("it does not show the message")
	}
	for _, e := range messages {
		if err := x.skip(filepath.Join(textPart, e.name), fmt.Errorf("only Dovecot can decrypt or decompress the message: %w", cause)); err != nil {
			return err
		}
	}
	return nil
}
