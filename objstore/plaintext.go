package objstore

// PlaintextAttr is an attribute of an encrypted volume's top directory. It exists while the volume
// may have unencrypted extents. Only the leader maintains it.
const PlaintextAttr = LocalAttrPrefix + "plaintext"

// IsPlaintext reports whether the extent has bytes that are stored unencrypted.
func (e Extent) IsPlaintext() bool { return e.Kind != Hole && !e.Chunk.Sealed() }

// EncryptBodies replaces unencrypted Inline and Resident extents with encrypted bodies of the same
// bytes. It skips the extents that have changed, and alters nothing that stat reports. Result.Chunks
// lists the bodies that it has stored. Stale, Invalid (the volume has no key, or Bodies are not
// sorted by inode and offset).
type EncryptBodies struct {
	Vol    VolumeID
	Bodies []EncryptedBody
}

// MaxEncryptedBodies limits one EncryptBodies.
const MaxEncryptedBodies = 256

// EncryptedBody is the replacement for one extent of a file.
type EncryptedBody struct {
	Ino  Ino
	From Extent // as the file has it
	To   Extent // as in a Write
}

func (c EncryptBodies) Volume() VolumeID { return c.Vol }

// Relocated implements Relocation.
func (c EncryptBodies) Relocated() []Event { return EventsOf(c, Result{}) }

// Encryption is how much of a volume is encrypted.
type Encryption uint8

const (
	NoPlaintext Encryption = iota
	Keyless                // the volume has no key
	Converting             // it has a key, and may have unencrypted extents
)

// PlainQuery asks the leader of a metadata group about unencrypted data.
type PlainQuery struct {
	Volume   VolumeID // for a list of volumes, the first that it may have
	Worker   uint64   // the session that asks
	MailHost bool     // the worker may not rewrite mail under a hold; the server sets this
}

// MaxPlainVolumes limits one list of PlainVolumes. A shorter list is the last of its group.
const MaxPlainVolumes = 10_000

// PlainVolume is a volume that may have unencrypted data.
type PlainVolume struct {
	Volume     VolumeID
	Domain     Ino // the directory that contains it
	Encryption Encryption
	Held       bool // the worker may give it a key, but not convert it
}

// PlainPage lists unencrypted extents of a volume that has a key.
type PlainPage struct {
	Key   []byte     // wrapped
	Files []ColdFile // may be empty
	Scan  PlainScan
}

// PlainScan is the state of a leader's search for unencrypted extents.
type PlainScan uint8

const (
	ScanContinues PlainScan = iota
	ScanRestarts            // it has found something; the next page begins at the first file again
	ScanFinished            // nothing is left
	ScanReserved            // another worker converts the volume
)

// Plaintext counts the accounts that should be encrypted, and are not yet.
type Plaintext struct {
	Unknown    bool `json:"unknown,omitempty"` // they have not been counted yet
	Keyless    int  `json:"keyless"`           // their new mail is unencrypted too
	Converting int  `json:"converting"`
	Held       int  `json:"held"`   // only an admin's credentials can convert them
	Failed     int  `json:"failed"` // the last attempt to convert them has failed
}

// Accounts returns the sum.
func (p Plaintext) Accounts() int { return p.Keyless + p.Converting + p.Held + p.Failed }

// KeyAssignment has the options for giving keys to existing accounts.
type KeyAssignment struct {
	Skip  []string `json:"skip,omitempty"`  // the names of clients that need not be able to serve them
	Retry bool     `json:"retry,omitempty"` // repeat failed conversions now
	// Check changes nothing, and fails if a new encryption rule would lock a host out.
	Check bool `json:"check,omitempty"`
}
