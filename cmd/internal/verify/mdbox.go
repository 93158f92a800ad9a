package verify

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"strconv"
)

// An mdbox storage file has a header line, and then for each message a header with
// its size, the message, and lines of metadata that end with an empty one.
const mdboxVersion = "2 M1e "

var (
	mdboxMessage  = regexp.MustCompile("\x01\x02N {10}([0-9A-Fa-f]{16})\n")
	mdboxMetadata = regexp.MustCompile("^\n\x01\x03\n([^\n\x00]+\n)*\n")
)

// gap is an unreadable range of a file.
type gap struct{ from, to int }

// intactMessages returns a storage file with the messages of another that touch no gap, and their number.
func intactMessages(damaged []byte, gaps []gap) (file []byte, n int, _ error) {
	readable := func(from, to int) bool {
		return !slices.ContainsFunc(gaps, func(g gap) bool { return g.from < to && from < g.to })
	}
	if readable(0, len(mdboxVersion)) && !bytes.HasPrefix(damaged, []byte(mdboxVersion)) {
		return nil, 0, errors.New("the file is not in a known mdbox format")
	}
	file = []byte(mdboxVersion + "C1\n")
	for at := 0; ; {
		header := mdboxMessage.FindSubmatchIndex(damaged[at:])
		if header == nil {
			return file, n, nil
		}
		start := at + header[0]
		size, err := strconv.ParseUint(string(damaged[at+header[2]:at+header[3]]), 16, 64)
		if at += header[1]; err != nil || size > uint64(len(damaged)-at) {
			continue
		}
		end := at + int(size)
		metadata := mdboxMetadata.Find(damaged[end:])
		if metadata == nil { // it is lost, or the header was only text in a damaged message
			continue
		}
		if at = end + len(metadata); readable(start, at) {
			file, n = append(file, damaged[start:at]...), n+1
		}
	}
}
