package dashboard

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

type trashView struct {
	Err       error
	Retention time.Duration
	Periods   []periodChoice

	Files      int
	Bytes      uint64
	RestoreURL string
	Folders    []*trashFolder
	Items      []trashItem // one page, the newest first
	Pager      pager
}

type periodChoice struct {
	Label, URL string
	Current    bool
}

type trashFolder struct {
	Label, Path string
	Files       int
	Bytes       uint64
	Deleted     time.Time // of its newest file
	RestoreURL  string
}

type trashItem struct {
	merge.Item
	FolderLabel, RestoreURL string
}

// periodOf reads the URL's parameter "hours", and returns the links to the other periods.
func periodOf(name accountName, at *url.URL, now time.Time) (p merge.Period, choices []periodChoice) {
	chosen, _ := strconv.Atoi(at.Query().Get("hours"))
	for _, c := range []struct {
		hours int
		label string
	}{{1, "Last hour"}, {24, "Last 24 hours"}, {7 * 24, "Last 7 days"}, {0, "All"}} {
		current := c.hours == chosen || c.hours == 0 && p.Since.IsZero()
		if current && c.hours > 0 {
			p.Since = now.Add(-time.Duration(c.hours) * time.Hour)
		}
		choices = append(choices, periodChoice{c.label, name.URL() + "&hours=" + strconv.Itoa(c.hours), current})
	}
	return p, choices
}

// periodQuery returns the parameter of a URL that periodOf reads, to be appended to another URL.
func periodQuery(at *url.URL) string {
	if hours, err := strconv.Atoi(at.Query().Get("hours")); err == nil {
		return "&hours=" + strconv.Itoa(hours)
	}
	return ""
}

func (s *store) readTrash(ctx context.Context, name accountName, at *url.URL) *trashView {
	v := &trashView{}
	var period merge.Period
	now := time.Now()
	period, v.Periods = periodOf(name, at, now)
	m, err := s.openPath(name, "")
	if err != nil {
		return &trashView{Err: err}
	}
	defer m.Close()
	settings, err := trashRules(ctx, m.Path)
	if err != nil {
		return &trashView{Err: err}
	}
	v.Retention = settings[0].Retention()
	items, err := m.List(ctx, period, false)
	if err != nil && !errors.Is(err, objstore.NotFound) {
		return &trashView{Err: err}
	} else if len(items) == 0 {
		return v
	}
	slices.Reverse(items)
	// A button restores only the files that the page counted. An OSD's clock may be ahead.
	period.Until = slices.MaxFunc([]time.Time{now, items[0].Deleted}, time.Time.Compare)
	relative := func(path string) string { return strings.TrimPrefix(strings.TrimPrefix(path, m.Path), "/") }
	folders := map[string]*trashFolder{}
	for _, it := range items {
		f := folders[it.Folder]
		if f == nil {
			path := relative(it.Folder)
			f = &trashFolder{Label: folderLabel(it), Path: path, Deleted: it.Deleted, RestoreURL: selection{account: name, path: path, shallow: true, period: period}.url() + periodQuery(at)}
			folders[it.Folder], v.Folders = f, append(v.Folders, f)
		}
		if isMessage(it) {
			f.Label = folderLabel(it)
		}
		f.Files, f.Bytes, v.Bytes = f.Files+1, f.Bytes+it.Size, v.Bytes+it.Size
	}
	slices.SortFunc(v.Folders, func(a, b *trashFolder) int { return cmp.Compare(a.Path, b.Path) })
	v.Files, v.RestoreURL = len(items), selection{account: name, period: period}.url()+periodQuery(at)
	items, v.Pager = paginate(items, at)
	merge.ReadHeaders(ctx, items)
	for _, it := range items {
		one := selection{account: name, path: relative(it.Path), period: merge.Period{Since: it.Deleted, Until: it.Deleted}}
		v.Items = append(v.Items, trashItem{it, folders[it.Folder].Label, one.url() + periodQuery(at)})
	}
	return v
}

func isMessage(it merge.Item) bool { return it.Folder != filepath.Dir(it.Path) }

// folderLabel names an item's folder as a mail client does.
func folderLabel(it merge.Item) string {
	name, isSubfolder := strings.CutPrefix(filepath.Base(it.Folder), ".")
	switch decoded, ok := maildir.DecodeName(name); {
	case isSubfolder && ok:
		name = strings.ReplaceAll(decoded, ".", "/")
	case name == "Maildir" && isMessage(it):
		name = "INBOX"
	}
	return terminal.Quote(name)
}

func trashRules(ctx context.Context, path string) ([]admin.TrashRule, error) {
	s, err := admin.Open(admin.Selector{Path: path})
	if err != nil {
		return nil, err
	}
	rules, err := s.TrashRules(ctx)
	return rules, errors.Join(err, s.Close())
}
