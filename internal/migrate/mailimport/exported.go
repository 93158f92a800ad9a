package mailimport

import (
	"bytes"
	"slices"
	"strings"
)

const (
	// FlagsField has a message's Maildir flags in an mbox of package mailexport. It ends the three
	// fields for Thunderbird that the export puts before the message, all of whose lines it quotes as mboxrd does.
	FlagsField = "X-Pillarbox-Flags"
	// ChecksumsFile lists the hashes of an export.
	ChecksumsFile = "SHA256SUMS"
	// MaxExportedSize limits a message file of an export, in bytes.
	MaxExportedSize = 2 << 30
)

// endsExportFields reports whether a line of a header is the last of those that an export has added.
func (h *header) endsExportFields(line []byte) bool {
	return h.fields == 3 && h.mozilla != "" && h.mozilla2 != "" && bytes.HasPrefix(line, []byte(FlagsField+":"))
}

// exported finds the end of a message whose FlagsField was just read. Nothing in the message itself counts.
func (s *mboxScanner) exported(seg *segment, head *header, separator string) error {
	flags := slices.DeleteFunc(slices.Clone(s.line[len(FlagsField):]), func(c byte) bool { return !strings.ContainsRune("DFPRST", rune(c)) })
	slices.Sort(flags)
	seg.Flags, seg.Keywords, seg.Arrival = string(slices.Compact(flags)), strings.Fields(head.mozillaKeys), head.arrival(separator)
	if date, ok := fromDate([]byte(separator)); ok { // it is the file's time, however unlikely
		seg.Arrival = date
	}
	seg.Old = len(seg.Flags)+len(seg.Keywords) > 0
	seg.Start, seg.Body, seg.Exported = s.pos, s.pos, true
	s.quoted = true
	defer func() { s.quoted = false }()
	return s.byLines(seg)
}
