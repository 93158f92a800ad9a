package dboxfile

import "strings"

// MaxTrailer is how much of a file's end LastGUID needs.
const MaxTrailer = 16 << 10

// LastGUID returns the GUID of the message at the end of a file, or "". Unlike Scan, it takes only one read.
func LastGUID(end string) string {
	_, metadata, _ := strings.CutLast(end, metadataMark)
	return Record{metadata: strings.Split(metadata, "\n")}.GUID()
}
