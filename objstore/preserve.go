package objstore

import (
	"encoding/binary"
	"fmt"
)

// Preserve precedes a change of bytes that a file already has. If the file is mail, the leader puts a copy
// into the trash, which shares its chunks, and sets OverwriteAttr. The file's times stay.
// It makes no second copy while the trash has one and the file has not grown, so a repetition is harmless.
// Result.Attr is zero if the file is not mail, or is empty. Stale.
type Preserve struct {
	Ino Ino
	// IsMail means that the client has seen the file under the name of mail. The leader knows
	// only the messages that have got their names by a link or a rename, and no mdbox file.
	IsMail bool
	// Renew makes the next Preserve copy the file at any size. It precedes the truncation
	// of an mdbox file, whose end Dovecot then fills with other mail.
	Renew bool
}

// Volume implements Change.
func (c Preserve) Volume() VolumeID { return c.Ino.Volume() }

// PreservedName is the Name of the trash entries that Preserve makes, and of no others.
const PreservedName = ".pillarbox-overwritten"

// IsPreserved reports whether the entry has the earlier text of an overwritten file. Parent is then that file.
func (e TrashEntry) IsPreserved() bool { return e.Name == PreservedName }

// OverwriteAttr holds an Overwrite. The copy in the trash gets the file's previous value,
// so the values form a chain that ends with the oldest text.
const OverwriteAttr = LocalAttrPrefix + "overwritten"

// FirstNameAttr marks an sdbox message that a program has renamed. Its name is its UID, so Dovecot renames only a damaged one.
// The value is the FirstName of the first such rename.
const FirstNameAttr = LocalAttrPrefix + "first-name"

// FirstName returns a value of FirstNameAttr.
func FirstName(dir Ino, name string) string { return fmt.Sprintf("%d/%s", dir.Local(), name) }

// Overwrite describes the last Preserve of a file that found no sufficient copy.
type Overwrite struct {
	Copy    TrashID // Ino is 0 if the trash was off, or the file larger than MaxShare
	Covered uint64  // the copy suffices while the file is no larger
}

// Encode returns the value of OverwriteAttr.
func (o Overwrite) Encode() []byte {
	value, _ := binary.Append(nil, binary.BigEndian, o) // fails only for types without a fixed size
	return value
}

// DecodeOverwrite takes the value of OverwriteAttr.
func DecodeOverwrite(value []byte) (o Overwrite, _ error) {
	if _, err := binary.Decode(value, binary.BigEndian, &o); err != nil {
		return o, fmt.Errorf("attribute %s of %d bytes: %w", OverwriteAttr, len(value), Corrupt)
	}
	return o, nil
}
