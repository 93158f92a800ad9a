package doveadm

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Message is a message as Dovecot serves it.
type Message struct {
	UID      uint32
	GUID     string
	Flags    []string // such as \Seen, and keywords
	Received time.Time
	Size     int64 // as IMAP states it, with two bytes for each line end
}

const messageFields = "mailbox uid guid flags date.received.unixtime size.virtual"

func number(digits json.Number) int64 {
	n, _ := digits.Int64() // its decoder has checked it
	return n
}

func (r Row) message() Message {
	flags := slices.DeleteFunc(strings.Fields(r.Flags), func(flag string) bool { return flag == `\Recent` })
	return Message{UID: uint32(number(r.UID)), GUID: r.GUID, Flags: flags, Received: time.Unix(number(r.Received), 0), Size: number(r.Size)}
}

// Messages lists a folder. A missing folder is empty.
func (u *User) Messages(ctx context.Context, folder string) (messages []Message, _ error) {
	if !u.HasMail() {
		return nil, nil
	}
	rows, err := u.Run(ctx, "fetch", messageFields, "mailbox", folder)
	if exitCode(err) == exitNoFolder {
		return nil, nil
	}
	for _, r := range rows {
		if r.Folder == folder { // the name may be a pattern
			messages = append(messages, r.message())
		}
	}
	return messages, err
}

// Fetch calls fn with the decrypted and decompressed text of some messages, or of all if uids is nil.
// It leaves out the messages that the folder no longer has. Fn need not read a text to its end.
func (u *User) Fetch(ctx context.Context, folder string, uids []uint32, fn func(Message, io.Reader) error) error {
	if !u.HasMail() {
		return nil
	} else if uids == nil {
		return u.fetch(ctx, folder, "1:*", fn)
	}
	for batch := range slices.Chunk(uids, uidsPerCommand) {
		var set []string
		for _, uid := range batch {
			set = append(set, fmt.Sprint(uid))
		}
		if err := u.fetch(ctx, folder, strings.Join(set, ","), fn); err != nil {
			return err
		}
	}
	return nil
}

func (u *User) fetch(ctx context.Context, folder, uids string, fn func(Message, io.Reader) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	ended := make(chan error)
	go func() {
		err := u.run(ctx, w, "pager", "fetch", messageFields+" size.physical text", "mailbox", folder, "uid", uids)
		if exitCode(err) == exitNoFolder {
			err = nil
		}
		_ = w.CloseWithError(err) // it always returns nil
		ended <- err
	}()
	err := readPages(r, func(row Row, text io.Reader) error {
		if row.Folder != folder {
			return nil
		}
		return fn(row.message(), text)
	})
	cancel()
	_ = r.Close() // it always returns nil
	if failure := <-ended; err == nil || errors.Is(err, errPage) && exitCode(failure) > 0 {
		return failure
	}
	return err
}

var errPage = errors.New("doveadm fetch has printed a message with another size than it has stated")

// readPages parses the format "pager": lines of fields, then "text:", the text, and a form feed before the next message.
// A text can contain anything, so only its stated size ends it.
func readPages(out io.Reader, fn func(Row, io.Reader) error) error {
	r := bufio.NewReader(out)
	for {
		row, err := readFields(r)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		text := &exactReader{r, number(row.Stored)}
		if err := fn(row, text); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, text); err != nil {
			return err
		}
		end, err := r.ReadString('\n')
		if err != nil && err != io.EOF {
			return err
		} else if end != "" && end != "\f\n" {
			return errPage
		}
	}
}

// readFields reads up to the start of a text. It returns io.EOF after the last message.
func readFields(r *bufio.Reader) (row Row, _ error) {
	for started := false; ; started = true {
		line, err := r.ReadString('\n')
		if err == io.EOF && (started || line != "") {
			return row, errPage
		} else if err != nil {
			return row, err
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch name {
		case "mailbox":
			row.Folder = value
		case "guid":
			row.GUID = value
		case "flags":
			row.Flags = value
		case "uid":
			row.UID = json.Number(value)
		case "date.received.unixtime":
			row.Received = json.Number(value)
		case "size.virtual":
			row.Size = json.Number(value)
		case "size.physical":
			row.Stored = json.Number(value)
		case "text:":
			if _, err := strconv.ParseUint(row.Stored.String(), 10, 63); err != nil {
				return row, errPage
			}
			return row, nil
		default:
			return row, errPage
		}
	}
}

// exactReader fails if its source ends early.
type exactReader struct {
	from io.Reader
	left int64
}

func (r *exactReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.left)])
	r.left -= int64(n)
	if err == io.EOF && r.left > 0 {
		err = errPage
	}
	return n, err
}
