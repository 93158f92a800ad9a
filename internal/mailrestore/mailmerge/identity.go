package mailmerge

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// FormerAttr is the attribute of an account's top directory that lists the accounts which it continues.
// Each line has a volume ID and a time of creation.
const FormerAttr = objstore.LocalAttrPrefix + "former"

// maxFormer limits the size of FormerAttr.
const maxFormer = 64

// Owner is the evidence of whose an account is.
type Owner struct {
	ID     objstore.Identity
	Former []objstore.Identity
	Path   string // "" if it is unknown
	Store  string // the FSID; "" if it is unknown
	Losses uint64 // how often the volume's placement group was given up
}

// storedID is the form of an identity in FormerAttr, and in the responses of a mount of release 0.7.
type storedID struct {
	Volume  objstore.VolumeID
	Created int64
}

func (id storedID) identity() objstore.Identity {
	return objstore.Identity{Ino: objstore.VolumeRoot(id.Volume), Created: id.Created}
}

// UnmarshalJSON also accepts the response of a mount that awaits its upgrade.
func (o *Owner) UnmarshalJSON(data []byte) error {
	type plain Owner
	if err := json.Unmarshal(data, (*plain)(o)); err != nil || o.ID.Ino != 0 {
		return err
	}
	var old struct {
		ID     storedID
		Former []storedID
	}
	err := json.Unmarshal(data, &old)
	o.ID = old.ID.identity()
	for i, id := range old.Former {
		o.Former[i] = id.identity()
	}
	return err
}

// OwnerOf takes an account's top directory, and the value of its FormerAttr. It skips damaged lines.
func OwnerOf(path string, top objstore.Attr, former []byte) Owner {
	o := Owner{ID: objstore.IdentityOf(top), Path: path}
	for line := range strings.Lines(string(former)) {
		var id storedID
		if _, err := fmt.Sscanf(line, "%d %d", &id.Volume, &id.Created); err == nil {
			o.Former = append(o.Former, id.identity())
		}
	}
	return o
}

// IDs returns the account's own ID and its former ones.
func (o Owner) IDs() []objstore.Identity { return append([]objstore.Identity{o.ID}, o.Former...) }

// Continuing returns the value of FormerAttr that makes this account continue an earlier one.
func (o Owner) Continuing(earlier Owner) (value []byte) {
	var ids []objstore.Identity
	for _, id := range append(earlier.IDs(), o.Former...) {
		if !slices.Contains(ids, id) && len(ids) < maxFormer {
			ids, value = append(ids, id), fmt.Appendln(value, uint64(id.Ino.Volume()), id.Created)
		}
	}
	return value
}

// SameOwner decides whether the mail of an earlier account belongs in a live one. Neither an equal path nor an
// equal volume ID shows that: an address can go to another person, and so can an ID after a store's restore.
// Past compares the two volumes, and matters only if they have one ID.
func SameOwner(earlier, live Owner, past Past) bool {
	samePath := earlier.Path != "" && earlier.Path == live.Path
	if earlier.ID.Ino == live.ID.Ino {
		// Two homes that were copied from one template have a likely past, and a restored store gives them one ID.
		otherStore := earlier.Store != "" && live.Store != "" && earlier.Store != live.Store
		givenUp := live.Losses > earlier.Losses // its accounts keep only their names and volume IDs
		if past.Proven || past.Horizon > 0 || samePath && (past.Likely && !otherStore || givenUp) {
			return true
		}
	}
	for i, was := range earlier.IDs() {
		for j, is := range live.IDs() {
			// In an old backup, the path may stand in for the time of creation.
			sameCreation := was.Created == is.Created || samePath
			if i+j > 0 && was.Ino == is.Ino && sameCreation {
				return true
			}
		}
	}
	return false
}

// ErrOtherOwner refuses the mail of an account whose address may have gone to another person.
var ErrOtherOwner = errors.New("the account was created again and may belong to another person; if it is the same person, add --same-owner")
