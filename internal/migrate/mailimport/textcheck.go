package mailimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
)

// codings are the ways in which an account's messages are stored. The journal has them, so that the
// last pass can judge unchanged files without reading them.
type codings int64

const (
	hasUnencrypted codings = 1 << iota
	hasGzip
	hasEncrypted
	hasBzip2
	hasZstandard
	hasXz
	hasLZ4

	hasCompressed  = hasGzip | hasBzip2 | hasZstandard | hasXz | hasLZ4
	unknownCodings = hasUnencrypted | hasCompressed | hasEncrypted
)

// compression is a format in which Dovecot can have stored a message.
type compression struct {
	coding      codings
	name, magic string
}

var compressions = []compression{
	{hasGzip, "gzip", "\x1f\x8b"},
	{hasBzip2, "bzip2", "BZh"},
	{hasZstandard, "Zstandard", "\x28\xb5\x2f\xfd"},
	{hasXz, "xz", "\xfd7zXZ"},
	{hasLZ4, "LZ4", "Dovecot-LZ4"},
}

// compressionOf returns the zero value for a message that is not compressed.
func compressionOf(head []byte) compression {
	for _, format := range compressions {
		if bytes.HasPrefix(head, []byte(format.magic)) {
			return format
		}
	}
	return compression{}
}

func codingsOf(head []byte) codings {
	if isEncrypted(head) {
		return hasEncrypted
	}
	return hasUnencrypted | compressionOf(head).coding
}

// unsuitable returns the codings that can be an obstacle for the current user. An encrypted message needs a test of its key.
func (c *copyCheck) unsuitable() (found codings) {
	m := c.user
	if m.Encrypted {
		found = hasUnencrypted
	}
	switch {
	case !c.isServed():
		return found
	case !m.Decompresses:
		return found | hasEncrypted | hasCompressed
	case m.Stopped:
		return found | hasEncrypted | hasCompressed&^(c.readable|c.unsampled)
	}
	return found | hasEncrypted | hasCompressed&^c.readable
}

// recordCodings follows the scan. The receiver may be nil.
func (c *copyCheck) recordCodings() error {
	if c == nil {
		return nil
	}
	for account, found := range c.codings {
		if found == c.journal.codings(account) {
			continue
		}
		if err := c.journal.add(codingsKind, account, "", int64(found), 0, 0); err != nil {
			return err
		}
	}
	return nil
}

// isUnchanged reports whether an earlier run has copied a file as it is now.
func (c *copyCheck) isUnchanged(e *entry) bool {
	rec, known := c.journal.file(e.rel)
	return known && rec.size == e.st.Size && rec.mtime == mtimeOf(&e.st)
}

// checkTexts checks each message of a file.
func (c *copyCheck) checkTexts(ctx context.Context, e *entry) {
	if earlier := c.journal.codings(c.account); earlier&c.unsuitable() == 0 && c.isUnchanged(e) {
		c.codings[c.account] |= earlier
		return
	}
	f, err := openFile(e.src, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return // the copy reports it
	}
	defer func() { _ = f.Close() }() // it was only read
	texts, err := storedTexts(f, e)
	for i := 0; err == nil && i < len(texts); i++ {
		err = c.checkText(ctx, e, texts[i])
	}
	if err != nil {
		c.codings[c.account] = unknownCodings
		c.obstacle(e, err)
	}
}

// storedTexts returns a Maildir message, or the intact messages of a dbox file.
func storedTexts(f *os.File, e *entry) (texts []*io.SectionReader, _ error) {
	if !maildir.IsDboxFile(e.src) {
		return []*io.SectionReader{io.NewSectionReader(f, 0, e.st.Size)}, nil
	}
	contents, err := dboxfile.Scan(f, e.st.Size)
	for _, r := range contents.Records {
		texts = append(texts, r.Text())
	}
	return texts, err
}

const headSize = 512 // covers the ID of the first key

// checkText compares the encryption and the compression of a message with Dovecot's plugins and keys.
// It fails only if it cannot read the message.
func (c *copyCheck) checkText(ctx context.Context, e *entry, text *io.SectionReader) error {
	head, err := io.ReadAll(io.NewSectionReader(text, 0, headSize))
	if err != nil || len(head) == 0 {
		return err
	}
	c.codings[c.account] |= codingsOf(head)
	m := c.user
	if m.Encrypted && !isEncrypted(head) {
		c.obstacle(e, fmt.Errorf("it is not encrypted, and a copy would stay so, although mail_crypt encrypts the mail of %s; to have Dovecot encrypt it, import that user's Maildir or export by itself, and convert a dbox to a Maildir first", m.User))
	}
	switch format := compressionOf(head); {
	case !c.isServed():
	case isEncrypted(head):
		c.checkEncrypted(ctx, e, keyIDOf(head), text)
	case format.coding != 0:
		c.checkCompressed(ctx, e, format, text)
	}
	return nil
}

// checkCompressed has Dovecot read one message of each format, because its builds differ.
func (c *copyCheck) checkCompressed(ctx context.Context, e *entry, format compression, text io.Reader) {
	switch m := c.user; {
	case !m.Decompresses:
		c.obstacle(e, fmt.Errorf("it is compressed, and Dovecot loads neither zlib nor mail_compress for %s; give Dovecot that plugin", m.User))
	case c.readable&format.coding != 0, c.sampled[format.name]:
	case m.Stopped && format.coding == hasXz && m.Version != "2.3":
		c.obstacle(e, format.unreadable())
	case m.Stopped:
		c.unsampled |= format.coding
	default:
		c.sampled[format.name] = true
		if err := c.readSample(ctx, text); errors.Is(err, errUnknownFormat) {
			c.obstacle(e, err)
		} else if err != nil {
			c.obstacle(e, fmt.Errorf("it is compressed with %s, and Dovecot cannot read it as %s: %w", format.name, m.User, err))
		} else {
			c.readable |= format.coding
		}
	}
}

func (c *copyCheck) checkEncrypted(ctx context.Context, e *entry, key string, text io.Reader) {
	m := c.user
	if !m.Decrypts {
		c.obstacle(e, fmt.Errorf("it is encrypted, and Dovecot does not load mail_crypt for %s; give Dovecot that plugin and the source's keys", m.User))
		return
	}
	if !c.sampled[key] {
		c.sampled[key] = true
		if err := c.checkKey(ctx, e, text); err != nil {
			c.obstacle(e, err)
		}
	}
	if !m.Decompresses { // only the decryption of every message could rule that out
		c.untested(e, fmt.Errorf("it is encrypted, so it may also be compressed, and Dovecot loads neither zlib nor mail_compress for %s; give Dovecot that plugin, which by itself compresses nothing", m.User))
	}
}
