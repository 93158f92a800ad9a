package merge

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/scratch"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// checkDovecotQuota refuses the mail of a whole location that would not fit into Dovecot's quota.
func (s *Sequence) checkDovecotQuota(ctx context.Context, user doveadm.Runner, mail []*File) error {
	quotas := s.DovecotQuotas(ctx, user)
	if len(quotas) == 0 {
		return nil
	}
	var need quota.Amount
	storages := map[*Dir]quota.Amount{}
	for _, f := range mail {
		if maildir.IsMessagePath(f.Path()) {
			need.Add(quota.Amount{Bytes: f.Attr.Size, Files: 1})
		} else {
			storages[f.Dir] = quota.Amount{Bytes: storages[f.Dir].Bytes + f.Attr.Size}
		}
	}
	for storage, files := range storages {
		if mapped, err := storage.mdboxMap(ctx, user); err == nil && mapped.Next > 0 {
			need.Add(amountOf(mapped))
		} else { // without its map, Dovecot takes all stored messages back
			need.Add(files)
		}
	}
	return quotas.CheckRoom(need)
}

// amountOf counts a message once for each folder that has it. An expunged one fills its file until a purge, but no quota.
func amountOf(m doveadm.Map) (sum quota.Amount) {
	for _, p := range m.Places {
		sum.Add(quota.Amount{Bytes: uint64(p.Size) * uint64(p.Copies), Files: uint64(p.Copies)})
	}
	return sum
}

// IsMdboxMap reports whether a file is a part of the index of an mdbox's storage.
func (f *File) IsMdboxMap() bool { return strings.HasPrefix(f.Name, maildir.MapIndexFile) }

// mdboxMap has Dovecot read a temporary copy of the map in a removed storage.
func (d *Dir) mdboxMap(ctx context.Context, dovecot doveadm.Runner) (m doveadm.Map, _ error) {
	files := slices.DeleteFunc(slices.Clone(d.Control), func(f *File) bool { return !f.IsMdboxMap() })
	for _, f := range files {
		if err := f.From.Prefetch(ctx, []objstore.Ino{f.Ino}); err != nil {
			return m, err
		}
	}
	err := withCopy(ctx, files, func(dir string) (err error) {
		m, err = dovecot.MdboxMap(ctx, dir)
		return err
	})
	return m, err
}

// withCopy calls fn with a temporary directory that has some files. Of several with one name, it has the first.
func withCopy(ctx context.Context, files []*File, fn func(dir string) error) (err error) {
	temp, err := os.MkdirTemp(scratch.Dir(), "pillarbox-index-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	for _, f := range slices.Backward(files) {
		if err := f.copyTo(ctx, filepath.Join(temp, f.Name)); err != nil {
			return err
		}
	}
	return fn(temp)
}

func (f *File) copyTo(ctx context.Context, path string) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Offer().ReadRange(ctx, out, 0, f.Attr.Size), out.Close())
}
