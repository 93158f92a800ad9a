package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// DropReturnedCopies follows a restore from the trash, which may have had a script's copies or their originals.
func (s *Snapshot) DropReturnedCopies(ctx context.Context, m *merge.Mount) error {
	t, err := s.readTree(ctx, m)
	if err != nil {
		return err
	}
	return (&Comparison{tree: t, mount: m}).dropScriptCopies(ctx)
}

// dropScriptCopies leaves one file where a script has put others beside a Maildir message, as sed -i.bak does.
// Dovecot would show them all. The oldest text stays. The other files go to the folder's own directory, because
// the next rollback would return them from the trash.
func (c *Comparison) dropScriptCopies(ctx context.Context) error {
	var folders []string
	for _, d := range c.tree.live {
		if filepath.Base(d.Path) == "cur" {
			folders = append(folders, filepath.Dir(d.Path))
		}
	}
	s, paths := newScriptCopies(c), map[string][]string{}
	for _, folder := range folders {
		var err error
		if paths[folder], err = c.messagePaths(folder); err != nil {
			return fmt.Errorf("%q: %w", folder, err)
		}
		for _, path := range paths[folder] {
			s.addBySizes(&mailmerge.Live{Path: path})
		}
	}
	for _, folder := range slices.Sorted(slices.Values(folders)) {
		copies, err := s.among(ctx, paths[folder])
		if err != nil {
			return fmt.Errorf("%q: %w", folder, err)
		}
		for _, message := range slices.Sorted(maps.Keys(copies)) {
			if err := s.keepOldest(ctx, message, copies[message]); err != nil {
				return fmt.Errorf("%q: %w", message, err)
			}
		}
	}
	return nil
}

// scriptCopies has the state of dropScriptCopies.
type scriptCopies struct {
	*Comparison
	comparer *mailmerge.Comparer          // of live files
	names    map[string]bool              // of the snapshot's messages, and those that a move has given; see mailmerge.Identity
	inodes   map[objstore.Ino]*merge.File // the snapshot's messages
	moved    map[objstore.Ino]bool        // the trash has an earlier name of these files
	deleted  map[string][]objstore.Attr   // the texts that the trash will return, by mailmerge.Keys
	bySizes  map[string][]*mailmerge.Live // by mailmerge.Sizes; the live files have only paths, and those of the trash only names
}

func newScriptCopies(c *Comparison) *scriptCopies {
	s := &scriptCopies{
		Comparison: c, comparer: mailmerge.NewComparer(c.mount.Contents, c.mount.Contents), names: map[string]bool{}, inodes: map[objstore.Ino]*merge.File{},
		moved: map[objstore.Ino]bool{}, deleted: map[string][]objstore.Attr{}, bySizes: map[string][]*mailmerge.Live{},
	}
	for _, f := range c.tree.Files {
		if f.IsMessage() {
			s.names[mailmerge.Identity(f.Name)], s.inodes[f.Ino] = true, f
		}
	}
	r := c.tree.snapshot.Rewind
	for _, e := range r.Trash {
		s.addBySizes(&mailmerge.Live{Path: e.Name, Attr: e.Attr})
		if s.moved[e.Ino] { // it returns as a new file
			s.names[mailmerge.Identity(e.Name)] = true
		}
		if s.moved[e.Ino] = true; r.Deleted(e.Ino, e.Name) || !mailmerge.IsDeliveryName(e.Name) {
			continue
		}
		for _, key := range mailmerge.Keys(e.Name) {
			s.deleted[key] = append(s.deleted[key], e.Attr)
		}
	}
	return s
}

// among returns the paths of a folder's copies, by those of their messages.
func (s *scriptCopies) among(ctx context.Context, paths []string) (map[string][]string, error) {
	messages := mailmerge.ScriptCopies(paths)
	renamed, err := s.renamedByDovecot(ctx, paths)
	if err != nil {
		return nil, err
	}
	copies := map[string][]string{}
	for _, path := range paths {
		message := cmp.Or(messages[path], messages[renamed[path]], renamed[path])
		if message != "" && !s.tree.paths[path] {
			copies[message] = append(copies[message], path)
		}
	}
	return copies, nil
}

func (c *Comparison) messagePaths(folder string) (paths []string, _ error) {
	for _, part := range maildir.MessageDirs {
		for _, e := range c.tree.probe.List(filepath.Join(folder, part)) {
			if path := filepath.Join(folder, part, e.Name); e.Type == objstore.ModeRegular && maildir.IsMessagePath(path) {
				paths = append(paths, path)
			}
		}
	}
	slices.Sort(paths)
	return paths, c.tree.probe.Err()
}

// keepOldest leaves the message's own file if the trash has an older text, which will replace that.
func (s *scriptCopies) keepOldest(ctx context.Context, message string, copies []string) error {
	versions, err := s.statAll(append([]string{message}, copies...))
	if err != nil || len(versions) == 0 || versions[0].Path != message { // the user has just moved it
		return err
	}
	first, err := s.firstTexts(ctx, versions)
	if err != nil {
		return err
	}
	own := versions[0]
	kept := slices.MinFunc(versions, func(a, b *mailmerge.Live) int { return cmp.Compare(s.firstInode(a), s.firstInode(b)) })
	if kept != own {
		equal, doubt, err := s.comparer.Equal(ctx, first[kept], &mailmerge.Live{Path: own.Path, Attr: first[own]})
		if err := errors.Join(doubt, err); err != nil {
			return err
		} else if equal || s.hasOlderInTrash(message, s.firstInode(kept)) {
			kept = own
		}
	}
	r := s.tree.snapshot.Rewind
	for _, l := range versions[1:] {
		if l != kept {
			r.report(Change{Action: Removed, Path: l.Path}, s.setAside(ctx, l))
		}
	}
	if kept != own {
		r.report(Change{Action: Repaired, Path: message}, s.promote(ctx, kept, own))
	}
	return nil
}

// firstTexts returns the text that each file has once the trash has undone its overwrites.
func (s *scriptCopies) firstTexts(ctx context.Context, files []*mailmerge.Live) (map[*mailmerge.Live]objstore.Attr, error) {
	first := map[*mailmerge.Live]objstore.Attr{}
	for _, l := range files {
		texts, err := s.mount.EarlierTexts(ctx, l.Attr.Ino, s.tree.snapshot.Rewind.Since)
		if err != nil {
			return nil, err
		}
		first[l] = append(texts.Copies, l.Attr)[0]
	}
	return first, nil
}

// firstInode orders files by their creation. One that has just returned from the trash counts as its original.
func (s *scriptCopies) firstInode(l *mailmerge.Live) objstore.Ino {
	return cmp.Or(s.tree.snapshot.Rewind.Returned[l.Path], l.Attr.Ino)
}

func (s *scriptCopies) hasOlderInTrash(message string, than objstore.Ino) bool {
	return slices.ContainsFunc(s.deleted[mailmerge.Keys(filepath.Base(message))[0]], func(a objstore.Attr) bool { return a.Ino < than })
}

// promote gives a copy the place and the flags of the message's file.
func (s *scriptCopies) promote(ctx context.Context, good, bad *mailmerge.Live) error {
	name := mailmerge.ParseName(filepath.Base(bad.Path))
	name.Unique = mailmerge.ReplacementName(bad, mailmerge.Keys(name.Unique)[0]+mailmerge.Sizes(filepath.Base(good.Path)))
	if err := s.setAside(ctx, bad); err != nil {
		return err
	}
	return s.moveFile(ctx, good.Path, filepath.Join(filepath.Dir(bad.Path), name.String()))
}

func (s *scriptCopies) setAside(ctx context.Context, l *mailmerge.Live) error {
	return s.moveFile(ctx, l.Path, filepath.Join(l.Folder(), dboxfile.BrokenName(filepath.Base(l.Path), uint64(l.Attr.Ino))))
}

// statAll leaves out the files that are gone.
func (c *Comparison) statAll(paths []string) (files []*mailmerge.Live, _ error) {
	for _, path := range paths {
		if a := c.tree.probe.Stat(path); a.Ino != 0 {
			files = append(files, &mailmerge.Live{Path: path, Attr: a})
		}
	}
	return files, c.tree.probe.Err()
}

// moveFile is a durable rename.
func (c *Comparison) moveFile(ctx context.Context, from, to string) error {
	return errors.Join(c.mount.Store.Move(ctx, from, to), syncDirs(ctx, c.mount, filepath.Dir(from), filepath.Dir(to)))
}
