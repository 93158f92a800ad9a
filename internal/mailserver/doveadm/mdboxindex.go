package doveadm

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"
)

const guidSize = 16

// IndexGUID returns the GUID as the index of an mdbox stores it. Mail from a Maildir can have its earlier file name as its GUID.
func (r Row) IndexGUID() string {
	if raw, err := hex.DecodeString(r.GUID); err == nil && len(raw) == guidSize {
		return strings.ToLower(r.GUID)
	}
	sum := sha1.Sum([]byte(r.GUID))
	return hex.EncodeToString(sum[len(sum)-guidSize:])
}

// IndexEntry is a message in the index of an mdbox folder. A value that the index lacks is zero.
type IndexEntry struct {
	GUID   string // see Row.IndexGUID
	Number uint32 // of its Place
}

// MdboxIndex reads the index in a folder's directory, and no message. The result is by UID.
// The directory must have no cache, whose text could pass for entries.
func (d Runner) MdboxIndex(ctx context.Context, dir string) (map[json.Number]IndexEntry, error) {
	dump, err := d.dump(ctx, dir)
	entries := map[json.Number]IndexEntry{}
	var uid json.Number
	for line := range strings.Lines(dump) {
		e := entries[uid]
		switch words := strings.Fields(line); {
		case len(words) < 4:
		case words[0] == "RECORD:": // RECORD: seq=1, uid=7, flags=0x00
			uid = json.Number(strings.Trim(words[2], "uid=,"))
		case words[1] == "map_uid": // : map_uid = 12
			number, _ := strconv.ParseUint(words[3], 10, 32) // Dovecot prints 32 bits
			e.Number = uint32(number)
			entries[uid] = e
		case words[1] == "ext" && words[3] == "guid": // - ext 4 guid : (5f3a…)
			if guid := strings.Trim(words[len(words)-1], "()"); strings.Trim(guid, "0") != "" {
				e.GUID = guid
			}
			entries[uid] = e
		}
	}
	return entries, err
}
