package verify

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

const frameSize = 64 << 10 // a damaged body can have intact frames

var keptSuffix = regexp.MustCompile(`\.\d+\.broken$`)

// isStorageFile also recognizes the damaged files that an earlier salvage has kept.
func isStorageFile(file string) bool {
	dir, name := path.Split(file)
	return maildir.IsMdboxFile(path.Base(dir), keptSuffix.ReplaceAllString(name, ""))
}

// Salvaged is an mdbox storage file that now has only its intact messages.
type Salvaged struct {
	Path     string `json:"path"`
	Messages int    `json:"messages"`
	KeptAs   string `json:"kept_as"` // the damaged file, with zeros for its lost parts
}

// lostExtent is an extent that no repair could replace.
type lostExtent struct {
	fileExtent
	cause error
}

// salvageAll rewrites the queued mdbox files, and reports those that remain damaged.
func (v *verifier) salvageAll(ctx context.Context) {
	for _, name := range slices.Sorted(maps.Keys(v.mdboxes)) {
		if err := v.salvage(ctx, name, v.mdboxes[name][0].ino); err != nil {
			for _, e := range v.mdboxes[name] {
				v.report(ctx, e.fileExtent, fmt.Errorf("%w; cannot salvage the file: %w", e.cause, err))
			}
		}
	}
}

// salvage fills the gaps last, so that the next run finds and finishes an interrupted one.
func (v *verifier) salvage(ctx context.Context, name string, ino objstore.Ino) error {
	dir, file, err := v.lookup(ctx, name)
	switch {
	case err != nil:
		return err
	case file.Ino != ino:
		return errInUse
	case file.Size > span:
		return objstore.TooBig
	}
	content, gaps, err := v.readAround(ctx, file)
	if err != nil || len(gaps) == 0 {
		return err
	}
	damaged, err := v.s.FS.Open(ctx, file.Ino)
	if err != nil {
		return err
	}
	defer damaged.Release()
	if !strings.HasSuffix(name, dboxfile.BrokenSuffix) {
		s := Salvaged{Path: name, KeptAs: dboxfile.BrokenName(name, uint64(file.Ino))}
		if content, s.Messages, err = intactMessages(content, gaps); err != nil {
			return err
		}
		if err := v.checkUnmounted(ctx); err != nil { // the scan may have taken hours
			return err
		}
		if err := v.replace(ctx, dir, file, s, content); err != nil {
			return err
		}
		v.Salvaged = append(v.Salvaged, s)
	}
	if now, err := v.s.FS.GetAttr(ctx, file.Ino); err != nil || now.Nlink > 1 {
		return cmp.Or(err, errors.New("it has another name, under which Dovecot could read zeros as mail"))
	}
	for _, g := range gaps {
		if _, err := damaged.Write(ctx, make([]byte, g.to-g.from), uint64(g.from), cachefs.WriteOptions{}); err != nil {
			return err
		}
	}
	return v.commit(ctx, damaged)
}

var errInUse = errors.New("it has changed; stop the mounts on all hosts")

// checkUnmounted fails while Dovecot may have a storage file open. It would append new mail to the replaced file.
func (v *verifier) checkUnmounted(ctx context.Context) error {
	if !v.opt.Salvage || v.s.Local != nil { // a single node is stopped
		return nil
	}
	clients, err := monapi.ClientList.Call(ctx, v.s.Command, monapi.None{})
	if err != nil {
		return fmt.Errorf("--salvage-mdbox must list the running mounts, which needs the admin's credentials: %w", err)
	}
	for _, c := range clients {
		if c.Kind == monapi.MountClient && c.Connected && !c.Revoked {
			return fmt.Errorf("the store is mounted on host %q; before --salvage-mdbox, stop the mail servers and the mount on every host", cmp.Or(c.Host, c.Addr))
		}
	}
	return nil
}

func (v *verifier) lookup(ctx context.Context, name string) (dir objstore.Ino, file objstore.Attr, err error) {
	file.Ino = objstore.VolumeRoot(objstore.RootVolume)
	for part := range strings.SplitSeq(name[1:], "/") {
		dir = file.Ino
		if file, err = v.s.FS.Lookup(ctx, dir, part); err != nil {
			break
		}
	}
	return dir, file, err
}

// readAround returns a file with zeros for the frames that the pool has lost. Any other damage is an error.
func (v *verifier) readAround(ctx context.Context, file objstore.Attr) (content []byte, gaps []gap, _ error) {
	extents, err := v.s.Store.Extents(ctx, file.Ino, 0, span)
	if err != nil {
		return nil, nil, err
	}
	content = make([]byte, file.Size)
	for _, e := range extents {
		if e.Off+uint64(e.Len) > file.Size {
			return nil, nil, errInUse
		}
		copy(content[e.Off:], e.Data)
		for done := uint32(0); done < e.Len && (e.Kind == objstore.Resident || e.Kind == objstore.Pooled); {
			n := min(e.Len-done, frameSize-(e.ChunkOff+done)%frameSize)
			from, to := int(e.Off)+int(done), int(e.Off)+int(done+n)
			if err := v.s.Store.ReadChunk(ctx, e.Chunk, e.ChunkOff+done, content[from:to]); err != nil {
				if !v.inPool(e) || !errors.Is(err, objstore.Corrupt) || errors.Is(err, objstore.Unavailable) {
					return nil, nil, err
				}
				clear(content[from:to])
				gaps = append(gaps, gap{from, to})
			}
			done += n
		}
	}
	return content, gaps, nil
}

// replace puts a new file in the place of a damaged one, which gets the name s.KeptAs.
func (v *verifier) replace(ctx context.Context, dir objstore.Ino, old objstore.Attr, s Salvaged, content []byte) error {
	fs, temp := v.s.FS, maildir.TempPrefix+"dovecot."+rand.Text() // exempt from quotas; Dovecot removes it after a failure
	_, h, err := fs.Create(ctx, objstore.Create{Parent: dir, Name: temp, Mode: old.Mode, Uid: old.Uid, Gid: old.Gid})
	if err != nil {
		return err
	}
	defer h.Release()
	if _, err := h.Write(ctx, content, 0, cachefs.WriteOptions{}); err != nil {
		return err
	}
	if err := v.commit(ctx, h); err != nil {
		return err
	}
	if now, err := fs.Lookup(ctx, dir, path.Base(s.Path)); err != nil || now.Ino != old.Ino || now.Size != old.Size {
		return cmp.Or(err, errInUse)
	}
	if kept, err := fs.Lookup(ctx, dir, path.Base(s.KeptAs)); err != nil || kept.Ino != old.Ino {
		if _, err := fs.Link(ctx, objstore.Link{Ino: old.Ino, Parent: dir, Name: path.Base(s.KeptAs)}); err != nil {
			return err
		}
	}
	if err := fs.Rename(ctx, objstore.Rename{OldParent: dir, OldName: temp, NewParent: dir, NewName: path.Base(s.Path)}); err != nil {
		return err
	}
	return fs.Sync(ctx, dir)
}

// commit syncs a file, and keeps its new chunks from counting as orphans.
func (v *verifier) commit(ctx context.Context, h *cachefs.Handle) error {
	if err := h.Fsync(ctx); err != nil {
		return err
	}
	extents, err := v.s.Store.Extents(ctx, h.Ino(), 0, span)
	for _, e := range extents {
		v.referenced[pool.Name(e.Chunk)] = true
	}
	return err
}
