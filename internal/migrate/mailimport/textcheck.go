package mailimport

import (
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/dovecot"
)

// codings are the ways in which an account's messages are stored. The journal has them, so that the
// last pass can judge unchanged files without reading them.
type codings int64

const (
	hasUnencrypted codings = 1 << iota
	hasCompressed
	hasEncrypted

	unknownCodings = hasUnencrypted | hasCompressed | hasEncrypted
)

func codingsOf(head []byte) codings {
	switch {
	case isEncrypted(head):
		return hasEncrypted
	case isCompressed(head):
		return hasUnencrypted | hasCompressed
	}
	return hasUnencrypted
}

// suit reports whether no such message can be an obstacle. An encrypted one needs a test of its key.
func (c codings) suit(m *dovecot.Mailbox) bool {
	unsuitable := hasEncrypted
	if m.Encrypted {
		unsuitable |= hasUnencrypted
	}
	if !m.Decompresses {
		unsuitable |= hasCompressed
	}
	return c&unsuitable == 0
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
	if earlier := c.journal.codings(c.account); earlier.suit(c.user) && c.isUnchanged(e) {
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

// checkText compares the encryption and the compression of a message with Dovecot's plugins and keys.
// It fails only if it cannot read the message.
func (c *copyCheck) checkText(ctx context.Context, e *entry, text *io.SectionReader) error {
	const headerSize = 512 // covers the ID of the first key
	head, err := io.ReadAll(io.NewSectionReader(text, 0, headerSize))
	if err != nil || len(head) == 0 {
		return err
	}
	c.codings[c.account] |= codingsOf(head)
	m := c.user
	if m.Encrypted && !isEncrypted(head) {
		c.obstacle(e, fmt.Errorf("it is not encrypted, and a copy would stay so, although mail_crypt encrypts the mail of %s; to have Dovecot encrypt it, import that user's Maildir or export by itself, and convert a dbox to a Maildir first", m.User))
	}
	switch {
	case !c.isServed():
	case isEncrypted(head):
		c.checkEncrypted(ctx, e, keyIDOf(head), text)
	case !m.Decompresses && isCompressed(head):
		c.obstacle(e, fmt.Errorf("it is compressed, and Dovecot loads neither zlib nor mail_compress for %s; give Dovecot that plugin", m.User))
	}
	return nil
}

func (c *copyCheck) checkEncrypted(ctx context.Context, e *entry, key string, text io.Reader) {
	m := c.user
	if !m.Decrypts {
		c.obstacle(e, fmt.Errorf("it is encrypted, and Dovecot does not load mail_crypt for %s; give Dovecot that plugin and the source's keys", m.User))
		return
	}
	if !c.keys[key] {
		c.keys[key] = true
		if err := c.checkKey(ctx, e, text); err != nil {
			c.obstacle(e, err)
		}
	}
	if !m.Decompresses { // only the decryption of every message could rule that out
		c.untested(e, fmt.Sprintf("it is encrypted, so it may also be compressed, and Dovecot loads neither zlib nor mail_compress for %s; give Dovecot that plugin, which by itself compresses nothing", m.User))
	}
}

// isCompressed knows the formats of Dovecot: gzip, bzip2, Zstandard, xz and LZ4.
func isCompressed(message []byte) bool {
	return magic("\x1f\x8b", "BZh", "\x28\xb5\x2f\xfd", "\xfd7zXZ", "Dovecot-LZ4")(message)
}
