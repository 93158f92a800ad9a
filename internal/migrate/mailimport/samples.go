package mailimport

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/mailserver/dovecot"
)

// keyIDOf returns the ID of the key with which mail_crypt has encrypted a message, or "" for an unknown header.
//
// Version 2 of the header has the magic, the version, flags and its length. The OIDs of two algorithms follow, in DER.
// Then come the rounds, the length and the number of the keys, the first key's type, and its ID.
func keyIDOf(head []byte) string {
	const (
		versionAt = len("CRYPTED\x03\x07")
		oidsAt    = versionAt + 1 + 4 + 4
		beforeID  = 4 + 4 + 1 + 1
	)
	if len(head) < oidsAt || head[versionAt] != 2 {
		return ""
	}
	at := oidsAt
	for range 2 {
		if at+1 < len(head) {
			at += 2 + int(head[at+1])
		}
	}
	if at += beforeID; at+sha256.Size > len(head) {
		return ""
	}
	return string(head[at : at+sha256.Size])
}

// checkKey has Dovecot decrypt one of a file's messages.
func (c *copyCheck) checkKey(ctx context.Context, e *entry, text io.Reader) error {
	if why := whyKeysAreUntestable(c.user); why != "" {
		c.untested(e, errors.New("it is encrypted, and its key cannot be tested, because "+why))
		return nil
	}
	err := c.readSample(ctx, text)
	if err == nil || errors.Is(err, errUnknownFormat) {
		return err
	}
	if strings.Contains(err.Error(), "Private key not available") { // the rest is about the temporary copy
		err = errors.New("it lacks the private key")
	}
	return fmt.Errorf("it is encrypted, and Dovecot cannot read it as %s; give Dovecot the source's keys: %w", c.user.User, err)
}

// readSample has Dovecot read a temporary copy of a message.
func (c *copyCheck) readSample(ctx context.Context, text io.Reader) error {
	user, err := c.opt.Dovecot.User(ctx, c.account)
	if err != nil {
		return err
	}
	verdict := errors.New("doveadm does not show it")
	err = user.Stage(c.opt.Log, func(dir string) error {
		dir = filepath.Join(dir, "folder")
		if err := stageMessage(text, dir); err != nil {
			return err
		}
		return user.Decode(ctx, dir, func(_ string, shown io.Reader) error {
			verdict = checkDecompressed(shown)
			return nil
		})
	})
	return cmp.Or(err, verdict)
}

// checkDecompressed is needed because Dovecot takes a format that it does not know for plain text.
func checkDecompressed(shown io.Reader) error {
	head, err := io.ReadAll(io.LimitReader(shown, headSize))
	if format := compressionOf(head); format.coding != 0 {
		return format.unreadable()
	}
	return err
}

var errUnknownFormat = errors.New("this Dovecot does not read that format; convert the mail with the old server's 'doveadm sync' first")

func (c compression) unreadable() error {
	return fmt.Errorf("it is compressed with %s, and %w", c.name, errUnknownFormat)
}

func whyKeysAreUntestable(m *dovecot.Mailbox) string {
	switch {
	case m.Stopped:
		return fmt.Sprintf("no running Dovecot knows the user %s; start Dovecot, or add the user", m.User)
	case !m.GlobalKeys:
		return fmt.Sprintf("Dovecot has no global key for %s; give it the source's, or check that the source includes the attributes with the folders' keys", m.User)
	}
	return ""
}

// stageMessage creates a Maildir with one message.
func stageMessage(text io.Reader, dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, "new"), 0o700); err != nil {
		return err
	}
	staged, err := os.OpenFile(filepath.Join(dir, "new", "1"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(staged, text)
	return errors.Join(err, staged.Close())
}
