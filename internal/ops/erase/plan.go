package erase

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
)

// Account is one life of an account, or a directory above accounts that has files of its own.
type Account struct {
	Path  string `json:"path"`
	Where string `json:"where"` // store, trash or backups; the first that has it
	ship.MailCount
	Files     int  `json:"files,omitempty"`     // of a directory above accounts, including its messages
	Continued bool `json:"continued,omitempty"` // a restore has copied it to another account of the list; it is not counted
}

// Doubt is an owner who may be another customer. The admin must say whether to erase it.
type Doubt struct {
	ID       string    `json:"id"`
	Path     string    `json:"path"`
	Where    string    `json:"where"`
	Created  time.Time `json:"created,omitzero"`
	Relation string    `json:"relation"`
	ship.MailCount
	Erase bool `json:"erase"`

	// One of these is set.
	owner *owner
	inner *copied
}

// identities returns what Erasure.Kept lists for it.
func (d *Doubt) identities() []objstore.Identity {
	if d.inner != nil {
		return []objstore.Identity{d.inner.id()}
	}
	return d.owner.root.ids
}

// Plan lists what an erasure removes. Making it changes nothing.
type Plan struct {
	Accounts  []Account  `json:"accounts"`
	Outside   []*Outside `json:"outside,omitempty"`
	Doubts    []*Doubt   `json:"owners,omitempty"`
	Undecided bool       `json:"undecided,omitempty"` // Choose has not been called for Doubts
	Spared    []string   `json:"spared,omitempty"`    // earlier paths of accounts that stay under other names

	*survey  `json:"-"`
	recorded ship.Erasures // in force, by earlier runs
	certain  []*owner
	erased   []*life
	inner    map[*copied]*Outside // the chosen copies inside other accounts
	counts   map[*life]ship.MailCount
}

// Plan finds all accounts that have had the path.
func (t Target) Plan(ctx context.Context) (*Plan, error) {
	if t.Path == t.Root() {
		return nil, fault.Usage.Errorf("%q is the mount point; give an account or a domain", t.Path)
	}
	if info, err := os.Lstat(t.Path); err == nil && !info.IsDir() {
		return nil, fault.Usage.Errorf("%q is not a directory; give an account or a domain", t.Path)
	}
	records, err := t.recordsWithRoom(ctx)
	if err != nil {
		return nil, err
	}
	locations, err := t.openLocations(ctx)
	if err := errors.Join(err, requireLatest(locations)); err != nil {
		return nil, err
	}
	if err := t.settleDoubts(locations); err != nil {
		return nil, err
	}
	p := &Plan{counts: map[*life]ship.MailCount{}}
	p.recorded = records.Where(func(e ship.Erasure) bool { return e.InForce() && !e.KeyOnly && e.IsOf(t.storePath()) })
	p.survey = newSurvey(t, locations, p.recorded...)
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	if err := p.checkSurvey(); err != nil {
		return nil, err
	}
	p.sortOwners(ctx)
	p.doubtInnerCopies(ctx)
	if len(p.certain)+len(p.Doubts)+len(p.recorded) == 0 {
		return nil, fmt.Errorf("%q is not in the store, its trash or its backups; check the name: %w", t.Path, objstore.NotFound)
	}
	p.Undecided = len(p.Doubts) > 0
	return p, p.list(ctx)
}

func (p *Plan) checkSurvey() error {
	for _, l := range p.lives {
		if !l.isAccount() || l.where == inBackups {
			continue
		}
		if within(p.storePath(), l.path) && !l.inside {
			return fault.Usage.Errorf("%q lies inside the account %q; only whole accounts can be erased", p.Path, p.Root()+l.path)
		}
	}
	for _, l := range p.locations {
		if l.backups != nil && l.err != nil {
			return fmt.Errorf("search the backups in %s: %w", l.Path, l.err)
		}
	}
	return nil
}

// sortOwners takes an owner for certain only if it is at the path, and no other has had that path.
func (p *Plan) sortOwners(ctx context.Context) {
	erased, kept := decisions(p.recorded)
	owners, rivals := p.owners(), 0
	for _, o := range owners {
		if o.hasMail() && !erased.hasAny(o.root.ids) && p.hadTarget(o) {
			rivals++
		}
	}
	for _, o := range owners {
		isAlone := o.root.inside && rivals < 2 && !kept.hasAny(o.root.ids)
		isEmptyRemnant := o.root.inside && o.root.where != inStore && !o.hasMail()
		if erased.hasAny(o.root.ids) || isAlone || isEmptyRemnant {
			p.certain = append(p.certain, o)
		} else if o.hasMail() {
			p.Doubts = append(p.Doubts, &Doubt{
				ID: o.id(), Path: p.Root() + o.root.path, Where: o.root.where, Created: time.Unix(0, o.root.id().Created).UTC(),
				Relation: p.relation(o), MailCount: total(p.accountsOf(ctx, o)), owner: o,
			})
		}
	}
}

func (p *Plan) doubtInnerCopies(ctx context.Context) {
	var erased []*life
	for _, o := range p.certain {
		erased = append(erased, o.lives...)
	}
	for _, c := range p.innerCopies(erased) {
		d := &Doubt{
			ID: ownerID(c.id().Ino, c.id().Created), Path: p.Root() + c.to, Where: c.inside.where, inner: c,
			Relation: fmt.Sprintf("%s, inside the account %s", p.copyRelation(c), p.Root()+c.inside.path),
		}
		if c.inside.where == inStore && exists(d.Path) {
			count, err := p.countStored(ctx, &life{where: inStore, path: c.to})
			d.MailCount = count
			if err != nil {
				d.Uncounted = 1
			}
		}
		p.Doubts = append(p.Doubts, d)
	}
}

// These stand for lists of IDs.
const (
	AllOwners = "all"
	NoOwner   = "none"
)

// Choose erases the Doubts with some IDs, and keeps the others. It accepts the IDs of earlier runs.
func (p *Plan) Choose(ctx context.Context, ids []string) error {
	known := []string{AllOwners, NoOwner}
	for _, o := range p.certain {
		known = append(known, o.id())
	}
	for id := range p.survey.recorded {
		known = append(known, ownerID(id.Ino, id.Created))
	}
	for _, d := range p.Doubts {
		d.Erase, known = slices.Contains(ids, d.ID) || slices.Contains(ids, AllOwners), append(known, d.ID)
	}
	for _, id := range ids {
		if !slices.Contains(known, id) {
			return fault.Usage.Errorf("%q has had no owner %q; --dry-run lists the owners", p.Path, id)
		}
	}
	if len(p.Doubts) == 0 {
		return nil
	}
	p.Undecided = false
	return p.list(ctx)
}

// list fills the plan from the owners that are certain or chosen.
func (p *Plan) list(ctx context.Context) error {
	owners := slices.Clone(p.certain)
	p.Accounts, p.erased, p.Spared = []Account{}, nil, nil
	for _, d := range p.Doubts {
		if d.inner != nil {
			continue
		} else if d.Erase {
			owners = append(owners, d.owner)
		} else if addresses := p.addresses(d.owner.root); !d.owner.root.inside && len(addresses) > 0 {
			p.Spared = append(p.Spared, p.Root()+addresses[0])
		}
	}
	for _, o := range owners {
		p.Accounts, p.erased = append(p.Accounts, p.accountsOf(ctx, o)...), append(p.erased, o.lives...)
	}
	var addresses []string
	if len(p.recorded) > 0 { // another host may still have the user's files
		addresses = append(addresses, p.storePath())
	}
	var chosen []*copied
	for _, d := range p.Doubts {
		if d.inner != nil && d.Erase && !slices.Contains(p.erased, d.inner.inside) {
			chosen = append(chosen, d.inner)
		}
	}
	found := p.findOutside(ctx, p.erased, chosen, addresses...)
	p.Outside, p.inner = found.places, found.inner
	for _, l := range found.stored {
		if !slices.Contains(p.erased, l) {
			p.Accounts, p.erased = append(p.Accounts, p.accountsOf(ctx, &owner{root: l, lives: []*life{l}})...), append(p.erased, l)
		}
	}
	return errors.Join(context.Cause(ctx), p.checkHolds(ctx))
}

// accountsOf sums up the files that lie outside accounts in one entry.
func (p *Plan) accountsOf(ctx context.Context, o *owner) (list []Account) {
	above := Account{Path: p.Root() + o.root.path, Where: o.root.where}
	for i, l := range o.lives {
		if !l.isAccount() {
			if l.where == above.Where {
				above.Files += l.newest.Files
				above.Add(l.newest.Mail)
			}
			continue
		}
		a := Account{Path: p.Root() + l.path, Where: l.where, Continued: o.successors[l] != nil}
		if _, isCounted := p.counts[l]; !isCounted && !a.Continued {
			p.Progress("counting the messages", int64(i), int64(len(o.lives)))
			p.counts[l] = p.count(ctx, l)
		}
		a.MailCount = p.counts[l]
		list = append(list, a)
	}
	if above.Messages+above.MdboxFiles > 0 {
		above.Accounts = 1
	}
	if above.Files > 0 {
		list = slices.Insert(list, 0, above)
	}
	return list
}

func total(accounts []Account) (sum ship.MailCount) {
	for _, a := range accounts {
		sum.Add(a.MailCount)
	}
	return sum
}

// checkHolds includes the directories above, whose holds cover an account that only backups have.
func (p *Plan) checkHolds(ctx context.Context) error {
	paths, lives := []string{p.Path}, slices.Clone(p.erased)
	for c := range p.inner {
		lives = append(lives, c.inside)
	}
	for _, l := range lives {
		if l.where == inBackups {
			paths = append(paths, p.Root()+l.path)
		} else if inode, err := p.Source.Stat(ctx, l.id().Ino); err != nil && !objstore.Gone(err) {
			return err
		} else if inode.Held {
			return errHeld(p.Root() + l.path)
		}
	}
	for _, path := range paths {
		above, err := onmount.InodeOf(path)
		for dir := path; errors.Is(err, fs.ErrNotExist); above, err = onmount.InodeOf(dir) {
			dir = filepath.Dir(dir)
		}
		if err != nil {
			return err
		}
		if inode, err := p.Source.Stat(ctx, above); err != nil && !objstore.Gone(err) {
			return err
		} else if inode.HeldAll {
			return errHeld(path)
		}
	}
	return nil
}

func errHeld(path string) error {
	return fmt.Errorf("a hold covers mail at %q, so nothing was erased; see 'pillarbox hold ls': %w", path, objstore.NotPermitted)
}

// IsDone reports whether earlier runs have left nothing to record or to delete.
func (p *Plan) IsDone() bool {
	isStored := func(l *life) bool { return l.where != inBackups }
	isRecorded := len(p.recorded) > 0 && len(p.unrecorded(p.erased)) == 0
	return isRecorded && !slices.ContainsFunc(p.erased, isStored) && !slices.ContainsFunc(p.Outside, (*Outside).needsDeletion)
}

func (p *Plan) unrecorded(lives []*life) []objstore.Identity {
	return slices.DeleteFunc(p.identitiesOf(lives), func(id objstore.Identity) bool { return p.survey.recorded[id] })
}

// errUndecided names the Doubts.
func (p *Plan) errUndecided() error {
	var names []string
	for _, d := range p.Doubts {
		names = append(names, fmt.Sprintf("%s for %q", d.ID, d.Path))
	}
	if len(names) > 3 {
		names = append(names[:3], "and the others above")
	}
	return fault.Usage.Errorf("nothing was erased, because some accounts may be another customer's; add --owner ID for each one to erase (%s), or --owner %s, or --owner %s",
		strings.Join(names, ", "), AllOwners, NoOwner)
}
