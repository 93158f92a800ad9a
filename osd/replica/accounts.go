package replica

import (
	"errors"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/lostgroup"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
	"pillarbox/osd/engine"
)

// Account summarizes a volume for domain quotas, trash expiry and tiering.
type Account struct {
	Usage  quota.Usage
	Trash  volume.TrashSummary
	Domain objstore.Ino
	Above  objstore.Ancestors // of Domain

	Encryption objstore.Encryption
	Restoring  bool // a restore has closed the account, or a directory in it
	Bucket     bool // it has the record of an S3 bucket
}

// accountTable caches the summaries of a group's volumes. Followers have one too, so that a new
// leader reads only the volumes that have changed lately.
type accountTable struct {
	byVolume map[objstore.VolumeID]*accountEntry // nil: the volume is unread or has changed
	listedTo objstore.VolumeID                   // byVolume has all volumes below this one
	listed   bool                                // it has all volumes
	stride   uint32                              // of the span that was listed
}

type accountEntry struct {
	Account
	valid bool   // the read has succeeded
	index uint64 // the last log entry that it includes
}

func (t *accountTable) invalidate(delta volume.Delta) {
	for _, w := range delta {
		if vol, ok := engine.VolumeOfKey(w.Key); ok {
			t.byVolume[vol] = nil
		}
	}
}

// undo invalidates the summaries that may include uncommitted changes.
func (t *accountTable) undo(committed uint64) {
	for vol, e := range t.byVolume {
		if e != nil && e.index > committed {
			t.byVolume[vol] = nil
		}
	}
}

// Account returns a volume's summary in the leader's state. It is empty for a removed volume.
func (rs *Set) Account(pg uint32, vol objstore.VolumeID) (Account, error) {
	g, err := rs.Group(pg)
	if err != nil {
		return Account{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.canLead(); err != nil && !rs.opt.ReadOnly {
		return Account{}, err
	}
	return g.account(vol)
}

// account needs mu exclusively, and calls readState unless the summary is cached.
func (g *Group) account(vol objstore.VolumeID) (a Account, err error) {
	if err := g.st.Span().Check(vol); err != nil {
		return a, err
	}
	if e := g.accounts.byVolume[vol]; e != nil && e.valid {
		return e.Account, nil
	}
	e := &accountEntry{index: g.executed}
	g.accounts.byVolume[vol] = e // a change during the read removes it
	err = g.readState(func(st *engine.State) (err error) { a, err = readAccount(st, vol); return err })
	e.Account, e.valid = a, err == nil
	if e.valid && a == (Account{}) && g.accounts.byVolume[vol] == e && e.index <= g.committed {
		delete(g.accounts.byVolume, vol)
	}
	return a, err
}

func readAccount(v volume.View, vol objstore.VolumeID) (a Account, _ error) {
	var errs [8]error
	var root objstore.Attr
	a.Usage, errs[0] = volume.QuotaUsage(v, vol)
	a.Trash, errs[1] = volume.SummarizeTrash(v, vol)
	root, errs[2] = volume.GetAttr(v, objstore.VolumeRoot(vol))
	a.Domain = root.Parent
	a.Above, errs[3] = volume.AncestorsOf(v, vol)
	_, errs[4] = volume.Lookup(v, objstore.VolumeRoot(vol), lostgroup.ClosedMark)
	if errs[4] == nil || lostgroup.DefersMail(root) && !lostgroup.Closed(root) {
		_, a.Restoring, errs[5] = volume.NeedsName(v, vol) // unless it is removed
	}
	if !lostgroup.Closed(root) { // the command that has created it gives it its key
		a.Encryption, errs[6] = volume.EncryptionOf(v, vol)
	}
	if root.HasXattr {
		_, err := volume.GetXattr(v, root.Ino, objstore.S3BucketAttr)
		a.Bucket = err == nil
		if !errors.Is(err, objstore.NoAttr) {
			errs[7] = err
		}
	}
	return a, errors.Join(slices.DeleteFunc(errs[:], objstore.Gone)...)
}

// accountsPerStep is how many volumes LoadAccounts reads at a time.
const accountsPerStep = 8

// LoadAccounts reads the missing summaries of any member, and returns its volumes in ascending
// order. It passes each step that reads the disk to pace.
func (g *Group) LoadAccounts(pace func(step func() error) error) ([]objstore.VolumeID, error) {
	for !g.accountsListed() {
		if err := pace(g.listAccounts); err != nil {
			return nil, err
		}
	}
	all, unread := g.knownAccounts()
	for batch := range slices.Chunk(unread, accountsPerStep) {
		err := pace(func() error {
			g.mu.Lock()
			defer g.mu.Unlock()
			for _, vol := range batch {
				_, _ = g.account(vol) // Set.Account repeats a failed read and returns its error
			}
			return g.err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (g *Group) accountsListed() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.accounts.listed && g.accounts.stride <= g.st.Span().Stride
}

// listAccounts finds and reads the next volumes.
func (g *Group) listAccounts() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := &g.accounts
	for range accountsPerStep {
		if t.stride > g.st.Span().Stride { // a split was undone
			t.listedTo, t.listed = 0, false
		}
		t.stride = g.st.Span().Stride
		var vol objstore.VolumeID
		from, found := t.listedTo, false
		err := g.readState(func(st *engine.State) (err error) { vol, found, err = st.FirstVolume(from); return err })
		if err != nil {
			return err
		}
		if !found {
			t.listed = true
			break
		}
		t.listedTo = vol + 1
		_, _ = g.account(vol) // as in LoadAccounts
	}
	return nil
}

func (g *Group) knownAccounts() (all, unread []objstore.VolumeID) {
	g.mu.RLock()
	for vol, e := range g.accounts.byVolume {
		if !g.st.Span().Holds(vol) {
			continue
		}
		if all = append(all, vol); e == nil {
			unread = append(unread, vol)
		}
	}
	g.mu.RUnlock()
	slices.Sort(all)
	slices.Sort(unread)
	return all, unread
}

// EachAccount calls visit with the summary of each volume of any member, after LoadAccounts.
// It leaves out those that it cannot read.
func (g *Group) EachAccount(volumes []objstore.VolumeID, visit func(objstore.VolumeID, Account)) {
	for _, vol := range volumes {
		g.mu.Lock()
		a, err := Account{}, g.err
		if err == nil {
			a, err = g.account(vol)
		}
		g.mu.Unlock()
		if err == nil {
			visit(vol, a)
		}
	}
}
