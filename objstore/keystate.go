package objstore

import "slices"

// KeyState compares the key file of a process with its store. It names master keys by their IDs.
type KeyState struct {
	// File has the keys of the key file, newest first. It is empty for a process without one.
	File []string `json:"file,omitempty"`
	// Active is the key that encrypts new accounts and backups. It is empty in a store without encryption.
	Active string `json:"active,omitempty"`
	// Uncopied has the keys of File that 'key check-copy' has not seen. It is empty without Active.
	Uncopied []string `json:"uncopied,omitempty"`
	// Missing has keys that the store uses, and that File lacks.
	Missing []string `json:"missing,omitempty"`
	// Blocked means that the process does not have the active key, even in memory.
	Blocked bool `json:"blocked,omitempty"`

	// Plaintext is set by the mounts and gateways that encrypt existing accounts.
	Plaintext *Plaintext `json:"plaintext,omitempty"`
	// Postponed means that the mount will turn encryption on, once the other hosts have the key.
	Postponed bool `json:"postponed,omitempty"`
	// ReadsMixed tells the monitors that the process can read an account during its conversion. Release 0.7 cannot.
	ReadsMixed bool `json:"reads_mixed,omitempty"`
}

// Copied reports whether the process knows of a checked copy of a key.
func (k KeyState) Copied(id string) bool {
	return k.Active != "" && slices.Contains(k.File, id) && !slices.Contains(k.Uncopied, id)
}

// Next returns the key that new accounts would get. It is empty for a process without a key file in a store without encryption.
func (k KeyState) Next() string {
	if k.Active != "" || len(k.File) == 0 {
		return k.Active
	}
	return k.File[0]
}

// Lacks describes the keys that the process needs and does not have, after a subject such as "the mount".
func (k KeyState) Lacks() (lines []string) {
	if k.Blocked && len(k.File) == 0 {
		return []string{"was started without --key-file, but the store is encrypted"}
	}
	for _, id := range k.Missing {
		lines = append(lines, "lacks master key "+id+" in its key file")
	}
	return lines
}
