package erase

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/doveadm"
)

// addAttachments takes the files to which the accounts' messages refer, also those in alternative storage.
func (f *finder) addAttachments(ctx context.Context, o *Outside, lives []*life, parts []doveadm.Leftover) {
	complete := len(lives) > 0
	var live, removed []mailFile
	for _, l := range lives {
		if l.where == inBackups {
			complete = false
			continue
		}
		files, err := f.mailFiles(ctx, l)
		if complete = complete && err == nil; l.where == inStore {
			live = append(live, files...)
		} else {
			removed = append(removed, files...)
		}
	}
	for _, part := range parts {
		if hasMessages(part) {
			files, err := mailFilesIn(ctx, part.Path)
			if complete = complete && err == nil && part.Own; part.Own {
				live = append(live, files...)
			}
		}
	}
	for _, found := range []attachments{f.attachmentsOf(ctx, o.Path, live, f.indexesOf(lives, parts)), f.attachmentsOf(ctx, o.Path, removed, nil)} {
		o.files = append(o.files, found.own...)
		complete = complete && len(found.doubtful) == 0 && found.err == nil
	}
	if o.isMail = len(o.files) > 0; !complete && o.Doubt == "" {
		o.Doubt = "all users share it, and only a readable message tells which files are its own"
	}
}

func hasMessages(p doveadm.Leftover) bool { return p.IsMail && !p.IsAttachments && exists(p.Path) }

// attachments are the files to which some messages refer.
type attachments struct {
	own      []string
	doubtful []string // they may be another recipient's
	err      error    // of the first file that was unreadable
}

func (f *finder) attachmentsOf(ctx context.Context, dir string, files []mailFile, indexes []string) (a attachments) {
	ofSdbox := map[[2]string]int{} // how many messages have an attachment and a UID
	for _, file := range files {
		uid, isSdbox := strings.CutPrefix(file.name, maildir.SdboxPrefix)
		if !isSdbox && !maildir.IsMdboxFile(file.dir, file.name) {
			continue
		}
		err := f.eachRecord(ctx, file, func(r dboxfile.Record) {
			for _, path := range r.Attachments() {
				if path = filepath.Join(dir, path); isSdbox {
					ofSdbox[[2]string{path, uid}]++
				} else if isAttachment(path) && exists(path) {
					a.own = append(a.own, path)
				}
			}
		})
		a.err = cmp.Or(a.err, err, context.Cause(ctx))
		if ctx.Err() != nil {
			return a
		}
	}
	// A copy of the message in another account differs only in the GUID of its folder, and perhaps in its UID.
	// The account's own file may be gone, after an earlier erasure.
	candidates, folders := map[[2]string][]string{}, map[string]bool{}
	for key := range ofSdbox {
		candidates[key] = sdboxAttachments(key[0], key[1])
		for _, file := range candidates[key] {
			folders[folderOf(file)] = false
		}
	}
	markOwnFolders(folders, indexes)
	for key, found := range candidates {
		own := slices.DeleteFunc(slices.Clone(found), func(file string) bool { return !folders[folderOf(file)] })
		if len(own) <= ofSdbox[key] {
			a.own = append(a.own, own...)
		}
		if len(own) != min(len(found), ofSdbox[key]) {
			a.doubtful = append(a.doubtful, found...)
		}
	}
	return a
}

func isAttachment(path string) bool { return maildir.HasRole(filepath.Base(path), maildir.Attachment) }

// sdboxAttachments returns the files that are named HASH-GUID-FOLDER-UID.
func sdboxAttachments(path, uid string) (found []string) {
	dir, name := filepath.Split(path)
	words := strings.SplitN(name, "-", 3)
	entries, _ := os.ReadDir(dir) // it may be gone
	for _, e := range entries {
		if isAttachment(path) && strings.HasPrefix(e.Name(), words[0]+"-"+words[1]+"-") && strings.HasSuffix(e.Name(), "-"+uid) {
			found = append(found, dir+e.Name())
		}
	}
	return found
}

// folderOf returns the bytes of the FOLDER in the name of an sdbox attachment, or "".
func folderOf(file string) string {
	const guidSize = 16
	if words := strings.Split(filepath.Base(file), "-"); len(words) == 4 {
		if guid, err := hex.DecodeString(words[2]); err == nil && len(guid) == guidSize {
			return string(guid)
		}
	}
	return ""
}

// indexesOf lists the files in which Dovecot has the GUIDs of the live accounts' folders.
func (f *finder) indexesOf(lives []*life, parts []doveadm.Leftover) (files []string) {
	var dirs []string
	for _, l := range lives {
		if l.where == inStore {
			dirs = append(dirs, f.Root()+l.path)
		}
	}
	for _, part := range parts {
		if part.Own {
			dirs = append(dirs, part.Path)
		}
	}
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // without its index, an attachment stays
			if err == nil && e.Type().IsRegular() && slices.Contains([]string{maildir.IndexFile, maildir.IndexLogFile}, e.Name()) {
				files = append(files, path)
			}
			return nil
		})
	}
	return files
}

// markOwnFolders sets the GUIDs that one of some indexes contains.
func markOwnFolders(folders map[string]bool, indexes []string) {
	if len(folders) == 0 {
		return
	}
	for _, index := range indexes {
		content, _ := os.ReadFile(index) // as in indexesOf
		for guid, isOwn := range folders {
			folders[guid] = isOwn || guid != "" && bytes.Contains(content, []byte(guid))
		}
	}
}
