package maildir

import (
	"fmt"
	"strconv"
	"strings"
)

// NewUIDs returns the lines to append to a UID list, so that the named messages get its next UIDs.
// A later line replaces an earlier one, whose other fields it keeps. The result is empty if the
// list is not a complete one of version 3.
func NewUIDs(list string, names []string) string {
	header, records, _ := strings.Cut(list, "\n")
	if !strings.HasPrefix(header, "3 ") || !strings.HasSuffix(list, "\n") {
		return ""
	}
	number := func(s string) uint64 {
		n, _ := strconv.ParseUint(s, 10, 32) // Dovecot rebuilds a damaged list
		return n
	}
	next, fields := uint64(1), map[string]string{}
	for field := range strings.FieldsSeq(header) {
		if value, ok := strings.CutPrefix(field, "N"); ok {
			next = max(next, number(value))
		}
	}
	for line := range strings.SplitSeq(records, "\n") {
		head, name, _ := strings.Cut(line, " :")
		uid, _, _ := strings.Cut(head, " ")
		next, fields[UniqueName(name)] = max(next, number(uid)+1), head[len(uid):]
	}
	var lines strings.Builder
	for _, name := range names {
		if name = UniqueName(name); name != "" && !strings.ContainsAny(name, "\r\n") {
			fmt.Fprintf(&lines, "%d%s :%s\n", next, fields[name], name)
			next++
		}
	}
	return lines.String()
}
