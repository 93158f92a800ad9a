package volume

import (
	"cmp"

	"pillarbox/objstore"
)

// Roster is the part of the root volume that describes accounts: its record, its
// directories and its pending volumes. It ignores files. The zero value is empty.
type Roster struct{ view MapView }

// AccountName is the directory entry that leads to an account.
type AccountName struct {
	Parent objstore.Ino
	Name   string
}

// Accounts lists the volumes that a root volume knows.
type Accounts struct {
	Named   map[objstore.VolumeID]AccountName
	Pending map[objstore.VolumeID]bool // being created or removed
	Next    objstore.VolumeID          // the first ID that is not reserved
}

// Add takes a write to the root volume. It skips damaged records, which Check reports.
func (r *Roster) Add(w Write) {
	if w.Value == nil || describesAccounts(w) {
		r.view.Apply(Delta{w})
	} else { // a file may have taken the name of a directory
		r.view.Apply(Delta{{Key: w.Key}})
	}
}

func describesAccounts(w Write) bool {
	ino, ok := keyIno(w.Key)
	switch {
	case !ok:
		return IsRecordKey(w.Key) || IsPendingKey(w.Key)
	case w.Key[prefixLen-1] == kDirent:
		e, err := decodeDirent(w.Key, w.Value)
		return err == nil && e.ino.Volume() != objstore.RootVolume
	case w.Key[prefixLen-1] == kInode:
		var in inode
		return decodeInode(&in, ino, w.Key, w.Value) == nil && in.IsDir()
	}
	return false
}

// Accounts lists the accounts.
func (r *Roster) Accounts() (Accounts, error) {
	rec, exists, err := loadVolume(&r.view, objstore.RootVolume, nil)
	if err != nil || !exists {
		return Accounts{}, cmp.Or(err, corrupt(appendPrefix(nil, objstore.RootVolume, kVolume), "the root volume is missing"))
	}
	a := Accounts{Named: map[objstore.VolumeID]AccountName{}, Pending: map[objstore.VolumeID]bool{}, Next: rec.nextVol}
	return a, r.view.Scan(nil, nil, func(key, value []byte) bool {
		if vol, ok := ParsePendingKey(key); ok {
			a.Pending[vol] = true
		} else if key[prefixLen-1] == kDirent {
			parent, _ := keyIno(key)
			e, _ := decodeDirent(key, value) // Add has checked both
			a.Named[e.ino.Volume()] = AccountName{parent, string(key[inoKeyLen:])}
		}
		return true
	})
}

// Pend notes that a volume is being removed, and returns the writes to the root volume.
func (r *Roster) Pend(vol objstore.VolumeID) (Delta, error) {
	return r.apply(objstore.PendVolume{Vol: vol}, TrashPolicy{})
}

// Remove removes an account's name, and returns the writes to the root volume.
func (r *Roster) Remove(vol objstore.VolumeID, name AccountName, policy TrashPolicy) (Delta, error) {
	return r.apply(objstore.Remove{Parent: name.Parent, Name: name.Name, Dir: true, Sealed: objstore.VolumeRoot(vol)}, policy)
}

func (r *Roster) apply(c objstore.Change, policy TrashPolicy) (Delta, error) {
	d, _, err := ApplyWithTrash(&r.view, c, policy.Now, policy)
	for _, w := range d {
		r.Add(w)
	}
	return d, err
}

// NextVolume returns the first ID that a root volume has not reserved.
func NextVolume(root View) (objstore.VolumeID, error) {
	rec, _, err := loadVolume(root, objstore.RootVolume, nil)
	return rec.nextVol, err
}
