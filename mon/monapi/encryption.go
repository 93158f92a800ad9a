package monapi

import (
	"slices"

	"pillarbox/objstore"
)

// AllowConversion raises the map to objstore.MixedFormat. It fails while a program of an earlier release runs.
var AllowConversion = declareBare[None](Spec{Name: "upgrade conversion", Access: AnyClient})

// AwayMount reports whether a client is a mount that is down, and that no other has replaced.
func (c ClientInfo) AwayMount(all []ClientInfo) bool {
	replaces := func(other ClientInfo) bool {
		return other.Connected && other.Name == c.Name && other.Kind == c.Kind && other.AtStandby == c.AtStandby
	}
	return !c.Connected && c.Kind == MountClient && !slices.ContainsFunc(all, replaces)
}

// UnreadyForEncryption describes the KeyHolders that could no longer serve an account once it
// gets a key under a master key. skip has the names of clients that do not count.
func UnreadyForEncryption(all []ClientInfo, master string, skip []string) []string {
	return describeHolders(all, skip, func(keys objstore.KeyState) string {
		if !keys.ReadsMixed {
			return "needs an upgrade"
		}
		return lackOf(keys, master)
	})
}

// LackingKey is UnreadyForEncryption for new accounts, which release 0.7 can serve.
func LackingKey(all []ClientInfo, master string, skip []string) []string {
	return describeHolders(all, skip, func(keys objstore.KeyState) string { return lackOf(keys, master) })
}

func lackOf(keys objstore.KeyState, master string) string {
	switch {
	case len(keys.File) == 0:
		return "has no key file"
	case !slices.Contains(keys.File, master):
		return "lacks master key " + master
	}
	return ""
}

// describeHolders has a line for each client that serves mail, unless fault returns "" for it.
func describeHolders(all []ClientInfo, skip []string, fault func(objstore.KeyState) string) (lines []string) {
	for _, c := range all {
		servesMail := c.Kind != ShipperClient && c.Kind != CandidateClient && (c.Connected || c.AwayMount(all))
		if !servesMail || slices.Contains(skip, c.Name) {
			continue
		}
		label := c.Label()
		if !c.Connected {
			label += " is down, and"
		}
		if c.Keys == nil {
			lines = append(lines, label+" has not reported its keys")
		} else if text := fault(*c.Keys); text != "" {
			lines = append(lines, label+" "+text)
		}
	}
	return lines
}
