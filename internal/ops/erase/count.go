package erase

import (
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// mailFile is a message, or a file of an mdbox.
type mailFile struct {
	dir, name string
	path      string // "" in the trash

	// These are set in the trash.
	ino  objstore.Ino
	size int64
}

func (f mailFile) isMail() bool { return countFile(f.dir, f.name) != ship.MailCount{} }

// mailFiles lists an account that the store or its trash has.
func (t Target) mailFiles(ctx context.Context, l *life) (files []mailFile, _ error) {
	if l.where == inStore {
		return mailFilesIn(ctx, t.Root()+l.path)
	}
	entries, err := t.Entries(ctx, l.id().Ino.Volume())
	names := map[objstore.Ino]string{}
	for _, e := range entries {
		names[e.Ino] = e.Name
	}
	for _, e := range entries {
		if f := (mailFile{dir: names[e.Parent], name: e.Name, ino: e.Ino, size: int64(e.Attr.Size)}); f.isMail() && !e.IsPreserved() && !e.Attr.IsDir() {
			files = append(files, f)
		}
	}
	return files, err
}

func mailFilesIn(ctx context.Context, top string) (files []mailFile, _ error) {
	err := filepath.WalkDir(top, func(p string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if f := (mailFile{dir: filepath.Base(filepath.Dir(p)), name: e.Name(), path: p}); f.isMail() && e.Type().IsRegular() {
			files = append(files, f)
		}
		return ctx.Err()
	})
	return files, err
}

// eachRecord reads a file of sdbox or mdbox.
func (t Target) eachRecord(ctx context.Context, f mailFile, fn func(dboxfile.Record)) error {
	contents, err := t.scan(ctx, f)
	for _, r := range contents.Records {
		fn(r)
	}
	return err
}

// scan returns records of which only the metadata can be read.
func (t Target) scan(ctx context.Context, f mailFile) (dboxfile.Contents, error) {
	if f.path == "" {
		return new(dboxfile.Scanner).Scan(f.size, func(offset int64, length int) ([]byte, error) {
			return t.Source.Read(ctx, f.ino, uint64(offset), uint64(length))
		})
	}
	file, err := os.Open(f.path)
	if err != nil {
		return dboxfile.Contents{}, err
	}
	defer func() { _ = file.Close() }() // it was only read
	info, err := file.Stat()
	if err != nil {
		return dboxfile.Contents{}, err
	}
	return dboxfile.Scan(file, info.Size())
}

// count does not fail, because an unreadable account must be erased too.
func (t Target) count(ctx context.Context, l *life) (c ship.MailCount) {
	var err error
	if l.where == inBackups {
		c, err = countBackedUp(ctx, l)
	} else {
		c, err = t.countStored(ctx, l)
	}
	if c.Accounts = 1; err != nil || t.hasMailOutside(ctx, l) {
		c.Uncounted = 1
	}
	return c
}

func (t Target) hasMailOutside(ctx context.Context, l *life) bool {
	if l.where != inStore {
		return false
	}
	parts, _ := t.Dovecot.Leftovers(ctx, t.Root()+l.path, t.Root()+l.path) // the plan reports a failure
	return slices.ContainsFunc(parts, hasMessages)
}

func (t Target) countStored(ctx context.Context, l *life) (c ship.MailCount, _ error) {
	files, err := t.mailFiles(ctx, l)
	inMdbox := map[string]bool{} // a purge leaves copies in the trash
	for _, f := range files {
		isMdbox := maildir.IsMdboxFile(f.dir, f.name)
		if !isMdbox || t.eachRecord(ctx, f, func(r dboxfile.Record) { inMdbox[r.GUID()] = true }) != nil {
			c.Add(countFile(f.dir, f.name))
		}
	}
	c.Messages += len(inMdbox)
	return c, err
}

func countBackedUp(ctx context.Context, l *life) (c ship.MailCount, _ error) {
	vol, backups := l.id().Ino.Volume(), l.from.backups
	b, err := backups.Select(ctx, l.backup, vol)
	if err != nil {
		return c, err
	}
	var view volume.MapView
	err = backups.Read(ctx, b.Parts, func(d volume.Delta) error {
		view.Apply(slices.DeleteFunc(d, func(w volume.Write) bool {
			of, _ := volume.KeyVolume(w.Key)
			_, isBody := volume.ParseBodyKey(w.Key)
			return of != vol || isBody
		}))
		return nil
	}, func(_, _ int64) {})
	if err != nil {
		return c, err
	}
	err = offsite.Walk(ctx, &view, vol, "/", func(_, _ objstore.Ino, name string) { c.Add(countFile(path.Base(path.Dir(name)), path.Base(name))) })
	return c, err
}
