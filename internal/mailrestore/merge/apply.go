package merge

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/mailmerge"
)

// apply begins with subscriptions and rights. After an interruption, the folders would no longer look new.
func (p *Plan) apply(ctx context.Context) error {
	p.createClosed(ctx)
	if err := p.applyMdboxFolders(ctx); err != nil {
		return err
	}
	dirs := p.newDirs()
	if err := p.Live.Err(); err != nil {
		return err
	}
	for _, d := range dirs {
		d.missing = true
	}
	for _, d := range p.rights {
		p.NoteRights(d)
	}
	if !p.DryRun {
		byFiles := slices.DeleteFunc(slices.Clone(dirs), func(d *Dir) bool { return p.imports(d.Path) })
		if err := p.Subscribe(ctx, byFiles); err != nil {
			p.Fail(p.Account, err) // the mail does not depend on it
		}
		for _, d := range p.rights {
			if err := p.CopyRights(ctx, d); err != nil {
				return err
			}
		}
	}
	batch, err := p.runAllButLast(ctx)
	if err != nil {
		return err
	}
	for _, d := range p.dirs {
		if err := p.ensure(ctx, d); err != nil {
			p.Fail(d.Path, err)
		}
	}
	if err := p.runBatch(ctx, batch); err != nil || p.DryRun {
		return err
	}
	if err := p.reopen(ctx); err != nil {
		return err
	}
	if err := p.commit(ctx, batch); err != nil {
		return err
	}
	for _, d := range dirs {
		if len(d.Rights) > 0 {
			err = errors.Join(err, p.ResetRightsList(ctx, d.Path))
		}
	}
	return err
}

// runAllButLast prepares all jobs, and returns the last batch. A batch is durable before its
// entries leave the trash, so it bounds the extra space that a restore needs.
func (p *Plan) runAllButLast(ctx context.Context) (last []*job, _ error) {
	for _, batch := range mailmerge.Batches(p.jobs, func(j *job) uint64 { return j.Attr.Size }) {
		if last != nil {
			if err := p.runBatch(ctx, last); err != nil {
				return nil, err
			}
			if err := p.commit(ctx, last); err != nil {
				return nil, err
			}
		}
		for _, j := range batch {
			if j.err == nil {
				j.err = p.prepare(ctx, j)
			}
		}
		last = batch
	}
	return last, nil
}

// prepare creates the directory of a file, and gives a message the keyword letters of its folder.
func (p *Plan) prepare(ctx context.Context, j *job) (err error) {
	if j.imported != nil {
		if err := p.checkEncryption(ctx, j.Ino.Volume(), p.Account); err != nil || p.To.IsSet() || j.replaces != nil {
			return err
		}
		return p.ensure(ctx, j.Dir)
	} else if j.replaces != nil { // it takes the folder and the flags of the bad copy
		return p.checkEncryption(ctx, j.Ino.Volume(), j.dir)
	} else if p.To.IsSet() {
		err = p.createFolder(ctx, j.to)
	} else {
		err = p.ensure(ctx, j.Dir)
	}
	if err != nil {
		return err
	}
	if j.IsMessage() {
		err = p.renameKeywords(ctx, j)
	} else if j.IsSdboxMessage() {
		err = p.findFlags(ctx, j)
	}
	if err != nil {
		return err
	}
	return p.checkEncryption(ctx, j.Ino.Volume(), j.dir)
}

// addMessages durably copies messages into one folder.
func (p *Plan) addMessages(ctx context.Context, to *folder, jobs []*job) {
	messages := make([]*mailmerge.Message, len(jobs))
	for i, j := range jobs {
		withFolder := p.made[to.Path] && time.Duration(j.Dir.Deleted-j.Deleted) <= removalTime
		messages[i] = &mailmerge.Message{File: j.Offer(), Part: filepath.Base(j.dir), KeepsUID: withFolder, Replaces: j.replaces}
		messages[i].Name = j.name
	}
	to.Add(ctx, messages)
	for i, j := range jobs {
		if j.err = messages[i].Err; j.err == fs.ErrExist {
			j.err, j.replaces = unix.EEXIST, nil
		}
	}
}

// copyBatch returns the directories that it has yet to sync.
func (p *Plan) copyBatch(ctx context.Context, batch []*job) (unsynced map[string]bool) {
	var others, imports []*job
	messages, unsynced := map[*folder][]*job{}, map[string]bool{}
	for _, j := range batch {
		switch {
		case j.err == unix.EEXIST && j.replaces != nil: // an interrupted restore has added the good copy
			j.err = cmp.Or(j.to.Discard(ctx, j.replaces), j.err)
		case j.err != nil:
		case j.imported != nil:
			imports = append(imports, j)
		case j.IsMessage():
			messages[j.to] = append(messages[j.to], j)
		default:
			others = append(others, j)
		}
	}
	mailmerge.InParallel(others, func(j *job) {
		if j.err = p.copyFile(ctx, j.File); errors.Is(j.err, unix.EEXIST) && j.conflicts(p.Live) {
			j.err = errDboxConflict // a delivery has taken the name since the plan
		}
	})
	for _, j := range others {
		if j.err == nil {
			unsynced[j.dir] = true
		}
	}
	for to, jobs := range messages {
		p.addMessages(ctx, to, jobs)
	}
	p.importMessages(ctx, imports)
	return unsynced
}

// runBatch copies some files, and makes them durable.
func (p *Plan) runBatch(ctx context.Context, batch []*job) error {
	var unsynced map[string]bool
	if !p.DryRun {
		if err := p.markBatch(ctx, batch); err != nil {
			return err
		}
		unsynced = p.copyBatch(ctx, batch)
	}
	stopped := context.Cause(ctx)
	if stopped != nil { // report the finished files
		batch = slices.DeleteFunc(slices.Clone(batch), func(j *job) bool { return j.err != nil || p.DryRun })
	}
	first := len(p.Result.Restored)
	for _, j := range batch {
		it := j.Item()
		if it.Name, it.Path = j.name, j.target(); j.to != nil {
			it.Folder = j.to.Path
		}
		switch j.err {
		case nil:
			if j.replaces != nil {
				it.Replaced = j.replaces.Path
			}
			it.LostFlags = j.lostFlags
			p.Result.Restored = append(p.Result.Restored, it)
		case unix.EEXIST: // a wrapped EEXIST is about another name
			p.Result.Existing = append(p.Result.Existing, it)
		default:
			it.Error, it.Cause = j.err.Error(), j.err
			p.Result.Failed = append(p.Result.Failed, it)
		}
	}
	if p.Headers {
		ReadHeaders(ctx, p.Result.Restored[first:])
	}
	p.Progress(int64(len(p.Result.Restored)+len(p.Result.Existing)+len(p.Result.Failed)), p.Total)
	if p.DryRun {
		return stopped
	}
	failed := stopped
	for dir := range unsynced {
		failed = errors.Join(failed, mailmerge.SyncDir(ctx, p.Store, dir))
	}
	return failed
}

// commit tells the origin of a durable batch.
func (p *Plan) commit(ctx context.Context, batch []*job) error {
	if err := p.Live.Err(); err != nil || p.DryRun {
		return err
	}
	var files []*File
	for _, j := range batch {
		if j.err == nil {
			files = append(files, j.File)
		}
	}
	isClosed := func(d *Dir) bool { return p.closed[d.Path] == d } // its entry stays in the trash until reopen
	open := slices.DeleteFunc(slices.Clone(p.back), isClosed)
	p.back = slices.DeleteFunc(p.back, func(d *Dir) bool { return !isClosed(d) })
	return p.origin.Commit(ctx, files, open)
}
