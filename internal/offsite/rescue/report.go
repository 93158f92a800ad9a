package rescue

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// Report lists paths in the new primary. The source is no longer needed if Failed is empty.
type Report struct {
	Delivered []string `json:"delivered"`
	Saved     []string `json:"saved"`
	Held      []string `json:"held"`   // in the trash
	Failed    []string `json:"failed"` // each with its cause
	Locked    int      `json:"locked"` // those of Failed that a locked hold protects

	Repaired []string  `json:"repaired,omitempty"` // files that are readable again
	Deleted  []string  `json:"deleted,omitempty"`  // skipped messages that a newer state has deleted
	Created  []string  `json:"created,omitempty"`  // accounts, under their own names
	Separate []string  `json:"separate,omitempty"` // accounts for mail whose owner is not certain
	Imports  []Mailbox `json:"imports,omitempty"`  // saved mailboxes that the admin must merge
	Lacking  []Lack    `json:"lacking,omitempty"`

	LostKeywords []string `json:"lost_keywords,omitempty"` // those of Delivered that lack a keyword
	Bytes        uint64   `json:"bytes,omitempty"`         // of the copied messages and files
	Notes        []string `json:"notes,omitempty"`
}

// Mailbox is a mail location of Dovecot.
type Mailbox struct {
	Format string `json:"format"` // mdbox or sdbox
	Path   string `json:"path"`
}

// Lack lists the placement groups of a store that none of its disks has.
type Lack struct {
	FSID   string   `json:"fsid"`
	Groups []uint32 `json:"groups"`
}

// findings collects the Report of all sources.
type findings struct {
	seen  atomic.Int64 // files
	bytes atomic.Uint64

	mu     sync.Mutex
	report Report
	locked map[string]bool
}

func newFindings() *findings {
	return &findings{report: Report{Delivered: []string{}, Saved: []string{}, Held: []string{}, Failed: []string{}}, locked: map[string]bool{}}
}

func (f *findings) note[T any](list *[]T, entry T) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*list = append(*list, entry)
}

func (f *findings) fail(subject string, err error, locked bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	entry := fmt.Sprintf("%s: %v", subject, err)
	if f.report.Failed = append(f.report.Failed, entry); locked {
		f.locked[entry] = true
	}
}

// finish sorts the lists, and removes the entries that several sources have added.
func (f *findings) finish() *Report {
	r := &f.report
	for _, list := range []*[]string{&r.Delivered, &r.Saved, &r.Held, &r.Failed, &r.Repaired, &r.Deleted, &r.Created, &r.Separate, &r.LostKeywords, &r.Notes} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	slices.SortFunc(r.Imports, func(a, b Mailbox) int { return cmp.Compare(a.Path, b.Path) })
	r.Imports, r.Locked = slices.Compact(r.Imports), len(f.locked)
	r.Bytes = f.bytes.Load()
	return r
}
