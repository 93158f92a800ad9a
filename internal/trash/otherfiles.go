package trash

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// mboxStart begins every mbox file.
const mboxStart = "From "

const courierKeywords = "courierimapkeywords"

// attachmentName matches the files in Dovecot's mail_attachment_dir: a hash and a GUID.
var attachmentName = regexp.MustCompile(`^[0-9a-f]{16,}-[0-9a-f]{32}`)

// folderFiles describe folders, and affect neither delivery nor access.
var folderFiles = []string{"maildirfolder", "subscriptions", ".subscriptions", "courierimapsubscribed", "dovecot-attributes"}

// withoutOthers leaves out the files of a live account that are not mail. A Sieve script can
// redirect mail, and an old journal can damage a database. It also returns the directories
// that only those files need.
func (r *restore) withoutOthers(ctx context.Context, t *tree, files []*file) (rest []*file, unneeded map[*directory]bool) {
	if r.AllFiles || !exists(t.top.path, ".") || isClosed(t.top.path) || !t.isMailAccount() {
		return files, nil
	}
	unneeded = map[*directory]bool{}
	for _, f := range files {
		if f.path() == r.Path || t.volume == objstore.RootVolume && f.dir.removed() {
			rest = append(rest, f)
			continue
		}
		it := f.item()
		switch mail, err := r.isMail(ctx, f); {
		case mail:
			rest = append(rest, f)
		case exists(f.dir.path, f.Name):
			r.result.Existing = append(r.result.Existing, it)
			r.total++
		case err != nil:
			it.Error = fmt.Sprintf("read the file: %v", err)
			r.result.Failed = append(r.result.Failed, it)
			r.total++
		default:
			r.result.Other = append(r.result.Other, it)
			unneeded[f.dir] = len(f.dir.control) == 0
		}
	}
	return rest, unneeded
}

// mailNames are files and directories that only a mail user's home has.
var mailNames = regexp.MustCompile(`(?i)^(cur|\.?maildir|mail|mbox|inbox|[ms]dbox|mailboxes|\.imap|.*sieve|\.(forward|procmailrc|mailfilter|qmail|courier).*)$`)

// isMailAccount tells a mail user's home from a bucket or a directory of images.
func (t *tree) isMailAccount() bool {
	if slices.ContainsFunc(t.files, func(f *file) bool { return f.isMessage() || mailNames.MatchString(f.Name) }) {
		return true
	}
	top, err := os.Open(t.top.path)
	if err != nil {
		return true
	}
	defer func() { _ = top.Close() }()
	names, _ := top.Readdirnames(10_000) // a home has fewer
	return slices.ContainsFunc(names, mailNames.MatchString)
}

// isMail reports whether a file holds mail or describes a folder.
func (m *Mount) isMail(ctx context.Context, f *file) (bool, error) {
	if f.isMessage() || maildir.IsDboxFile(f.path()) || attachmentName.MatchString(f.Name) || slices.Contains(folderFiles, f.Name) ||
		filepath.Base(f.dir.path) == courierKeywords {
		return true, nil
	}
	// A .forward file may begin like an mbox file.
	if f.Attr.Mode&objstore.ModeType != objstore.ModeRegular || f.Name[0] == '.' {
		return false, nil
	}
	var head bytes.Buffer
	err := m.read(ctx, &head, f, uint64(len(mboxStart)))
	return head.String() == mboxStart, err
}
