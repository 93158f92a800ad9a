package merge

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// MboxStart begins every mbox file.
const MboxStart = "From "

// folderFiles describe folders, and affect neither delivery nor access.
const folderFiles = maildir.FolderMarker | maildir.Subscriptions | maildir.Attributes

// withoutOthers leaves out the files of a live account that are not mail. A Sieve script can
// redirect mail, and an old journal can damage a database. It also returns the directories
// that only those files need.
func (r *Restore) withoutOthers(ctx context.Context, t *Tree, files []*File) (rest []*File, unneeded map[*Dir]bool) {
	if r.AllFiles || !r.Live.isOpen(t.Top.Path) || !t.isMailAccount(ctx, r.Live) {
		return files, nil
	}
	unneeded = map[*Dir]bool{}
	for _, f := range files {
		if f.Path() == r.Path || t.Volume == objstore.RootVolume && f.Dir.Removed() {
			rest = append(rest, f)
			continue
		}
		it := f.Item()
		switch mail, err := r.isMail(ctx, f); {
		case mail:
			rest = append(rest, f)
		case r.Live.Exists(f.Dir.Path, f.Name):
			r.Result.Existing = append(r.Result.Existing, it)
			r.Total++
		case err != nil:
			it.Error = fmt.Sprintf("read the file: %v", err)
			r.Result.Failed = append(r.Result.Failed, it)
			r.Total++
		default:
			r.Result.Other = append(r.Result.Other, it)
			unneeded[f.Dir] = len(f.Dir.Control) == 0
		}
	}
	return rest, unneeded
}

// usualNames are the usual names of a user's mail, and of the settings for its delivery.
var usualNames = regexp.MustCompile(`(?i)^(\.?maildir|mail|mbox|inbox|[ms]dbox|.*sieve|\.(forward|procmailrc|mailfilter|qmail|courier).*)$`)

// marksMailUser reports whether only a mail user's home has a file or directory of this name.
func marksMailUser(name string) bool {
	return slices.Contains(maildir.RootMarkers, strings.ToLower(name)) || usualNames.MatchString(name)
}

// isMailAccount tells a mail user's home from a bucket or a directory of images.
func (t *Tree) isMailAccount(ctx context.Context, live *Probe) bool {
	if mayBeDomain := strings.Contains(filepath.Base(t.Top.Path), "."); !mayBeDomain && t.IsBucket(ctx) {
		return false
	}
	if slices.ContainsFunc(t.Files, func(f *File) bool { return f.IsMessage() || marksMailUser(f.Name) }) {
		return true
	}
	return slices.ContainsFunc(live.List(t.Top.Path), func(e objstore.DirEntry) bool { return marksMailUser(e.Name) })
}

// isMail reports whether a file holds mail or describes a folder.
func (m *Mount) isMail(ctx context.Context, f *File) (bool, error) {
	if f.IsMessage() || maildir.IsDboxFile(f.Path()) || maildir.HasRole(f.Name, maildir.Attachment|folderFiles) ||
		filepath.Base(f.Dir.Path) == maildir.CourierKeywords {
		return true, nil
	}
	// A .forward file may begin like an mbox file.
	if !f.Attr.IsRegular() || f.Name[0] == '.' {
		return false, nil
	}
	head, err := f.Offer().Text(ctx, uint64(len(MboxStart)))
	return head == MboxStart, err
}
