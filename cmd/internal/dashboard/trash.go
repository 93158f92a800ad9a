package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/lostmail"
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

// placeQuery returns the parameters of a URL that select the trash's period and a page, to be appended to another URL.
func placeQuery(at *url.URL) (query string) {
	for _, key := range []string{"hours", "page"} {
		if n, err := strconv.Atoi(at.Query().Get(key)); err == nil {
			query += "&" + key + "=" + strconv.Itoa(n)
		}
	}
	return query
}

func readTrash(ctx context.Context, c desk.Caller, name accountName, from *url.URL) *trashView {
	v := &trashView{}
	var period merge.Period
	now := time.Now()
	at := &url.URL{Path: "/account", RawQuery: "name=" + url.QueryEscape(string(name)) + placeQuery(from)}
	period, v.Periods = periodOf(name, at, now)
	var shown []merge.Item
	trash, err := c.Trash(ctx, string(name), period, func(all []merge.Item) []merge.Item {
		slices.Reverse(all)
		shown, v.Pager = paginate(all, at)
		return shown
	})
	if err != nil {
		return &trashView{Err: err}
	}
	items := trash.Items
	v.Retention = trash.Retention
	if len(items) == 0 {
		return v
	}
	// A button restores only the files that the page counted. An OSD's clock may be ahead.
	period.Until = slices.MaxFunc([]time.Time{now, items[0].Deleted}, time.Time.Compare)
	relative := func(path string) string { return strings.TrimPrefix(strings.TrimPrefix(path, trash.Path), "/") }
	folders := map[string]*trashFolder{}
	for _, it := range items {
		f := folders[it.Folder]
		if f == nil {
			path := relative(it.Folder)
			f = &trashFolder{Label: folderLabel(it), Path: path, Deleted: it.Deleted, RestoreURL: selection{account: name, path: path, shallow: true, period: period}.url() + placeQuery(at)}
			folders[it.Folder], v.Folders = f, append(v.Folders, f)
		}
		if isMessage(it) {
			f.Label = folderLabel(it)
		}
		f.Files, f.Bytes, v.Bytes = f.Files+1, f.Bytes+it.Size, v.Bytes+it.Size
	}
	slices.SortFunc(v.Folders, func(a, b *trashFolder) int { return cmp.Compare(a.Path, b.Path) })
	v.Files, v.RestoreURL = len(items), selection{account: name, period: period}.url()+placeQuery(at)
	for _, it := range shown {
		one := selection{account: name, path: relative(it.Path), period: merge.Period{Since: it.Deleted, Until: it.Deleted}}
		v.Items = append(v.Items, trashItem{it, folders[it.Folder].Label, one.url() + placeQuery(at)})
	}
	return v
}

func isMessage(it merge.Item) bool { return it.Folder != filepath.Dir(it.Path) }

// folderLabel names an item's folder as a mail client does.
func folderLabel(it merge.Item) string {
	name := lostmail.FolderName(it.Folder)
	if name == "INBOX" && !isMessage(it) && !it.File().HoldsMail() {
		name = filepath.Base(it.Folder)
	}
	return terminal.Quote(name)
}
