package mailexport

import (
	"bufio"
	"bytes"
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/migrate/mailimport"
)

// message is the plain text of a message, and its state.
type message struct {
	text     []byte
	arrival  time.Time
	flags    string // the letters of a Maildir, without keywords
	keywords []string
}

// writeTo writes the message in the format mboxrd, with Thunderbird's fields for its flags.
func (m *message) writeTo(w *bufio.Writer) error {
	const imapDeleted = 0x200000
	var status, status2 int
	for flag, bit := range map[rune]int{'S': 0x1, 'R': 0x2, 'F': 0x4, 'P': 0x1000} {
		if strings.ContainsRune(m.flags, flag) {
			status |= bit
		}
	}
	if strings.Contains(m.flags, "T") {
		status2 = imapDeleted
	}
	// W keeps the first error for the last call.
	_, _ = fmt.Fprintf(w, "From MAILER-DAEMON %s\nX-Mozilla-Status: %04x\nX-Mozilla-Status2: %08x\nX-Mozilla-Keys: %s\n%s: %s\n",
		m.arrival.UTC().Format(time.ANSIC), status, status2, strings.Join(m.keywords, " "), mailimport.FlagsField, m.flags)
	for line := range bytes.Lines(m.text) {
		if bytes.HasPrefix(bytes.TrimLeft(line, ">"), []byte("From ")) {
			_ = w.WriteByte('>')
		}
		_, _ = w.Write(line)
		if line[len(line)-1] != '\n' {
			_ = w.WriteByte('\n')
		}
	}
	return w.WriteByte('\n')
}
