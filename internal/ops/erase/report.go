package erase

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/grace"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

const (
	// diskTime is how long OSDs and disk caches may keep purged mail.
	diskTime = 10 * 24 * time.Hour
	// backupTime adds two nights: one interval does not count as age, and the next backup does the work.
	backupTime = grace.Period + 49*time.Hour
)

// State says whether a place still has the mail.
type State string

// The states.
const (
	Erased  State = "erased" // the command has looked, and the look could have found the mail
	Due     State = "due"
	Unknown State = "unknown"
	Present State = "present"
)

// Place is a line of a Report.
type Place struct {
	Name   string    `json:"place"`
	State  State     `json:"state"`
	Time   time.Time `json:"time,omitzero"` // when it was erased, or is due
	Detail string    `json:"detail,omitempty"`
}

// MailCount is the amount of mail in some accounts.
type MailCount = ship.MailCount

// Report describes the last erasure of a path.
type Report struct {
	Path      string    `json:"path"`
	ID        string    `json:"id"`
	Requested time.Time `json:"requested"`
	Cancelled time.Time `json:"cancelled,omitzero"`
	// Accounts is empty in a later report, because the records have no names.
	Accounts []Account `json:"accounts,omitempty"`
	Mail     MailCount `json:"mail,omitzero"`
	Kept     int       `json:"kept,omitempty"` // other owners of the address
	Places   []Place   `json:"places"`
}

// Has reports whether a place is in a state.
func (r *Report) Has(state State) bool {
	return slices.ContainsFunc(r.Places, func(p Place) bool { return p.State == state })
}

// Report reads the present state of each place that this host can reach.
func (t Target) Report(ctx context.Context) (*Report, error) { return t.report(ctx, nil) }

// reporter compares a new survey with the records.
type reporter struct {
	*survey
	records      ship.Erasures
	last         ship.Erasure
	erased       []*life   // those of the records that some place still has
	missed       []*life   // they may be the customer's, and no record erases or keeps them
	missedCopies []*copied // inside other accounts
	newer        []*life   // they were created at the path since
}

// report takes the plan that has just run, or nil.
func (t Target) report(ctx context.Context, plan *Plan) (*Report, error) {
	records, err := t.records(ctx)
	if err != nil {
		return nil, err
	}
	locations, err := t.openLocations(ctx)
	if err != nil {
		return nil, err
	}
	for _, l := range locations { // a restored store lacks the later ones
		records = records.With(l.records)
		wasForeign := func(planned *location) bool { return planned.Path == l.Path && planned.isForeign() }
		if plan != nil && l.backups != nil && slices.ContainsFunc(plan.locations, wasForeign) {
			l.backups.Settle(false) // the admin may have said that the cluster is a clone
		}
	}
	advice := t.erasedAbove(records, "give the path as it was erased")
	records = records.Where(func(e ship.Erasure) bool { return !e.KeyOnly && e.IsOf(t.storePath()) })
	if len(records) == 0 {
		return nil, fmt.Errorf("no erasure is recorded for %q; %s: %w", t.Path, advice, objstore.NotFound)
	}
	byTime := func(a, b ship.Erasure) int { return a.Time.Compare(b.Time) }
	last := slices.MaxFunc(records, byTime)
	report := &Report{Path: t.Path, ID: last.ID, Requested: last.Time, Cancelled: last.Cancelled, Places: []Place{}}
	if !last.InForce() {
		return report, nil
	}
	records = records.Where(ship.Erasure.InForce)
	for _, e := range slices.SortedFunc(slices.Values(records), byTime) {
		report.Mail = cmp.Or(e.Mail, report.Mail) // an earlier erasure of the address may have been another customer's
	}
	r := &reporter{survey: newSurvey(t, locations, records...), records: records, last: last}
	if err := r.run(ctx); err != nil {
		return nil, err
	}
	if report.Kept = r.sortLives(); plan != nil {
		report.Accounts = plan.Accounts
	}
	report.Places, err = r.places(ctx, plan)
	return report, err
}

// sortLives returns the number of owners that the admin has kept.
func (r *reporter) sortLives() (keptOwners int) {
	erased, kept := decisions(r.records)
	for _, o := range r.owners() {
		isKept := kept.hasAny(o.root.ids) && !erased.hasAny(o.root.ids)
		if isKept {
			keptOwners++
		}
		for _, l := range o.lives {
			switch isNewer := l.id().Created > r.last.Time.UnixNano(); {
			case !l.hasMail():
			case erased.hasAny(l.ids):
				r.erased = append(r.erased, l)
			case isKept:
			case isNewer && !erased.hasAny(l.former) && l.copyOf == nil:
				r.newer = append(r.newer, l)
			default:
				r.missed = append(r.missed, l)
			}
		}
	}
	for _, c := range r.innerCopies(r.erased) {
		if kept[c.id()] {
			keptOwners++
		} else {
			r.missedCopies = append(r.missedCopies, c)
		}
	}
	return keptOwners
}

func (r *reporter) places(ctx context.Context, plan *Plan) ([]Place, error) {
	places, err := r.storePlaces(ctx, plan != nil)
	if err != nil {
		return nil, err
	}
	for _, l := range r.missed {
		detail := "it may be the same customer's, and the erasure has not included it; repeat 'pillarbox erase'"
		places = append(places, Place{Name: fmt.Sprintf("the account %s in the %s", r.Root()+l.path, l.where), State: Present, Detail: detail})
	}
	outside := r.outsidePlaces(ctx, plan)
	for _, c := range r.missedCopies {
		p := r.copyPlace(c).place()
		if c.inside.where == inStore {
			p.State, p.Detail = Present, "it or its trash may have the same customer's mail; repeat 'pillarbox erase'"
		}
		if !slices.ContainsFunc(outside, func(other Place) bool { return other.Name == p.Name }) {
			outside = append(outside, p)
		}
	}
	for _, p := range outside {
		if strings.HasPrefix(p.Name, innerCopy) && p.State != Erased && places[0].State != Present {
			places[0] = Place{Name: places[0].Name, State: p.State, Detail: "the account is erased, but another account may have a copy of its mail; see below"}
		}
	}
	places = append(places, outside...)
	for _, l := range r.locations {
		p := r.locationPlace(ctx, l)
		if r.backupsMayHaveCopy() && (p.State == Erased || p.State == Due) {
			ours := "the account itself is erased there"
			if p.State == Due {
				ours = "the account itself leaves them by " + p.Time.Format(time.DateOnly)
			}
			p = Place{Name: p.Name, State: Unknown, Detail: "another account has had a copy of the mail, which its backups keep until they expire; " + ours}
		}
		places = append(places, p)
	}
	if r.store.HasStandby {
		places = append(places, Place{Name: "standby site", State: Unknown, Detail: "it repeats the deletion when it catches up, and this command cannot look there"})
	}
	others := "the mail system cannot see exports, restored copies, snapshots of disks, logs, or the copies that other people have"
	return append(places, Place{Name: "other copies", State: Unknown, Detail: others}), context.Cause(ctx)
}

func (r *reporter) backupsMayHaveCopy() bool {
	return len(r.missedCopies) > 0 || slices.ContainsFunc(r.records, func(e ship.Erasure) bool { return slices.Contains(e.Left, innerCopyBackup) })
}

// storePlaces takes a new account right after the deletion for a sign that the customer still receives mail.
func (r *reporter) storePlaces(ctx context.Context, justDeleted bool) ([]Place, error) {
	store := Place{Name: "store and trash", State: Present}
	isStored := func(l *life) bool { return l.where != inBackups }
	isAtPath := func(l *life) bool { return l.inside && l.where == inStore }
	open, err := r.fromFirstPresent(ctx, accountsOf(r.records))
	switch {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(r.erased, isStored), slices.ContainsFunc(r.missed, isStored):
		store.Detail = "repeat 'pillarbox erase'"
	case len(open) > 0:
		store.Detail = "its files are still open, or not yet freed; run 'doveadm kick' on each mail host, and print the report again after two minutes"
	case justDeleted && slices.ContainsFunc(r.newer, isAtPath):
		store.Detail = "a program has created the account again; " + adviceInUse
	default:
		store.State, store.Time = Erased, r.last.Time
	}
	if store.State == Present {
		return []Place{store}, nil
	}
	if slices.ContainsFunc(r.newer, isAtPath) {
		store.Detail = "another account has the path now"
	}
	disks := Place{"disks and caches", Due, r.last.Time.Add(diskTime), "the servers overwrite deleted mail in the background; one that is down or failing does so later"}
	if time.Now().After(disks.Time) {
		disks = Place{Name: disks.Name, State: Unknown, Detail: "the servers were due to overwrite the deleted mail, but this command cannot read their disks"}
	}
	return []Place{store, disks}, nil
}

func (r *reporter) outsidePlaces(ctx context.Context, plan *Plan) (places []Place) {
	var found []*Outside
	if plan != nil {
		found = plan.Outside
	} else {
		found = r.findOutside(ctx, r.erased, nil, r.storePath()).places
	}
	for _, o := range found {
		p := o.place()
		if p.State == Erased {
			p.Time = time.Now().UTC()
		}
		places = append(places, p)
	}
	var left []string
	for _, e := range r.records {
		left = append(left, e.Left...)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(left))) {
		if name != innerCopyBackup && !slices.ContainsFunc(found, func(o *Outside) bool { return o.Name == name }) {
			places = append(places, Place{Name: name, State: Unknown, Detail: "the erasure could not clear it; its first report has the path, which the record lacks"})
		}
	}
	return places
}

func (r *reporter) locationPlace(ctx context.Context, l *location) Place {
	if l.Shipped {
		return Place{Name: "shipped data", State: Unknown, Detail: "this continuous copy cannot be rewritten, and keeps the mail until its history has expired"}
	}
	p := Place{Name: "backups in " + l.Path, State: Present}
	isThere := func(a *life) bool { return a.seenIn[l] }
	hasMail := slices.ContainsFunc(r.erased, isThere)
	done, received := progressIn(l.records.Where(func(e ship.Erasure) bool { return r.records.Has(e.ID) }))
	lacksRecord := len(r.records.Updates(l.records)) > 0
	switch due := received.Add(backupTime); {
	case l.err != nil:
		p.State, p.Detail = Unknown, terminal.OneLine(l.err)
	case lacksRecord && l.isForeign() && hasMail:
		p.Detail = "they are unchanged, because " + l.backups.Refusal.Error()
	case slices.ContainsFunc(r.missed, isThere), lacksRecord && hasMail:
		p.Detail = "a restore would return the mail; repeat 'pillarbox erase'"
	case lacksRecord:
		p.State, p.Detail = Unknown, "no complete backup there has the mail, but the location has no record of the erasure"
	case received.IsZero() && hasMail:
		p.Detail = "a backup still has the mail, although the backup job has finished the erasure; delete the location"
	case received.IsZero():
		p.State, p.Time = Erased, done
		l.askProvider(ctx, &p)
	case time.Now().After(due) || time.Since(l.Newest) > backupTime:
		p.State, p.Detail = Unknown, "restores leave the mail out, but no backup job has deleted it; run a backup to this location, or delete the location"
	default:
		p.State, p.Time, p.Detail = Due, due, "no restore returns the mail any more, and the daily backup deletes it after a waiting time"
		l.askProvider(ctx, &p)
	}
	return p
}

// progressIn returns when a location has finished its last erasure, and when it has received its last pending one.
func progressIn(records ship.Erasures) (done, received time.Time) {
	for _, e := range records {
		if e.Done.IsZero() && e.Received.After(received) {
			received = e.Received
		} else if e.Done.After(done) {
			done = e.Done
		}
	}
	return done, received
}

// askProvider withdraws the state of a place whose provider may keep what was deleted by its time.
func (l *location) askProvider(ctx context.Context, p *Place) {
	kept, err := l.backups.KeepsDeleted(ctx, p.Time)
	if err != nil {
		kept = "cannot tell whether the provider keeps deleted objects: " + terminal.OneLine(err)
	}
	if kept == "" {
		return
	}
	ours := "the backups no longer have the mail"
	if p.State == Due {
		ours = "no restore returns the mail, and the backups lose it by " + p.Time.Format(time.DateOnly)
	}
	p.State, p.Time, p.Detail = Unknown, time.Time{}, kept+"; "+ours
}
