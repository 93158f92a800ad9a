package member

import (
	"slices"

	"pillarbox/mon/pki"
	"pillarbox/objstore/durable"
)

// JoiningFile holds the UUID of a new OSD until ConfFile has it.
const JoiningFile = "joining"

// IsJoinLeftover reports whether an interrupted join can have left a directory entry.
func IsJoinLeftover(entry string) bool {
	written := func(name string) bool { return entry == name || durable.IsLeftover(entry, name) }
	return slices.ContainsFunc([]string{JoiningFile, pki.CAFile, pki.CertFile, pki.KeyFile}, written) || durable.IsLeftover(entry, ConfFile)
}
