package trash

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/internal/audit"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailmerge"
	"pillarbox/objstore"
)

const (
	copyWorkers = 8
	// A batch of files is copied and synced before its entries leave the trash, so it
	// bounds the extra space that a restore needs.
	batchFiles = 256
	batchBytes = 32 << 20
)

// RestoreOptions configure Restore.
type RestoreOptions struct {
	Period
	To          Folder // the zero value restores each file to its own directory
	KeepDeleted bool   // keep the Maildir flag T, which an IMAP expunge leaves behind
	Shallow     bool   // restore only the files whose Item.Folder is the path, without subfolders
	AllFiles    bool   // also restore the files of a live account that are not mail
	DryRun      bool
	Progress    func(done, total int64) // files, of the accounts reached so far
}

// Restored is the outcome of Restore. Each Item has the path that it was restored to.
type Restored struct {
	Restored []Item `json:"restored"`
	Existing []Item `json:"existing"` // left in the trash, because the name is taken
	Failed   []Item `json:"failed"`   // left in the trash
	Other    []Item `json:"other"`    // left in the trash, because they are not mail

	Directories int      `json:"directories"`     // created
	Notes       []string `json:"notes,omitempty"` // what the admin still has to know or do
}

type restore struct {
	*Mount
	RestoreOptions
	result  Restored
	gone    removal
	total   int64
	ready   map[*directory]error // directories that exist, or why not
	folders map[string]*folder   // by path
	claimed map[string]bool      // paths of other files
	made    map[string]bool      // paths of the directories that were created
	nested  map[*directory]bool  // see nestsFolders
	account *directory           // the top of the current volume
	held    bool                 // the current volume has a hold

	encrypted map[objstore.VolumeID]bool
}

// newRestore reads a snapshot, or the trash for nil.
func (m *Mount) newRestore(opt RestoreOptions, from *Snapshot) *restore {
	if from != nil {
		m = &Mount{Path: m.Path, source: m.source, top: m.top, snapshot: from}
	}
	return &restore{
		Mount: m, RestoreOptions: opt, result: Restored{Restored: []Item{}, Existing: []Item{}, Failed: []Item{}, Other: []Item{}}, gone: removal{}, ready: map[*directory]error{},
		encrypted: map[objstore.VolumeID]bool{}, nested: map[*directory]bool{},
	}
}

// Restore copies the entries at or below the path out of the trash, and removes them
// from it. It replaces nothing. Of several entries with one name, it takes the newest.
func (m *Mount) Restore(ctx context.Context, opt RestoreOptions) (Restored, error) {
	r := m.newRestore(opt, nil)
	if err := opt.To.check(m); err != nil {
		return r.result, err
	}
	err := m.eachSelectedTree(ctx, func(t *tree) error { return r.tree(ctx, t) })
	if len(r.result.Restored)+len(r.result.Failed) == 0 && m.hasMdbox() {
		r.note(noteMdbox)
	}
	if !opt.DryRun {
		m.record(ctx, audit.TrashRestore, opt.Period, len(r.result.Restored), err)
	}
	return r.result, err
}

func (r *restore) note(text string) {
	if !slices.Contains(r.result.Notes, text) {
		r.result.Notes = append(r.result.Notes, text)
	}
}

// job is a file and the place that it goes to.
type job struct {
	*file
	dir, name string
	err       error
}

func (r *restore) tree(ctx context.Context, t *tree) error {
	r.folders, r.claimed, r.made, r.account = map[string]*folder{}, map[string]bool{}, map[string]bool{}, t.top
	files := slices.DeleteFunc(slices.Clone(t.files), func(f *file) bool {
		return f.isControl() || !r.selects(r.Period, f.path(), f.Deleted) || r.To.IsSet() && !f.isMessage() ||
			r.Shallow && f.item().Folder != r.Path
	})
	files, err := r.withoutRestored(ctx, t.volume, files)
	if err != nil {
		return err
	}
	files, unneeded := r.withoutOthers(ctx, t, files)
	r.total += int64(len(files))
	var batch []*job
	var size uint64
	blocked := dboxConflicts(files)
	for _, f := range files {
		if blocked(f.dir) {
			batch = append(batch, &job{f, f.dir.path, f.Name, errDboxConflict})
			continue
		}
		batch, size = append(batch, r.plan(ctx, f)), size+f.Attr.Size
		if len(batch) == batchFiles || size >= batchBytes {
			if err := r.run(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
	}
	for _, d := range t.dirs {
		// The directories of S3 uploads are of no use without their parts.
		if r.To.IsSet() || r.Shallow || d.finished || unneeded[d] || blocked(d) || !r.selects(r.Period, d.path, d.deleted) || strings.Contains(d.path, "/.s3/uploads/") {
			continue
		}
		if err := r.ensure(ctx, d); err != nil {
			r.result.Failed = append(r.result.Failed, Item{Folder: d.path, Path: d.path, Error: err.Error()})
		}
	}
	return r.run(ctx, batch)
}

// plan prepares the directory of a file and chooses its name.
func (r *restore) plan(ctx context.Context, f *file) *job {
	j := &job{file: f, dir: f.dir.path, name: f.Name}
	if f.isMessage() {
		j.err = r.planMessage(ctx, j)
	} else if j.err = r.ensure(ctx, f.dir); j.err == nil {
		if _, err := os.Lstat(f.path()); err == nil || r.claimed[f.path()] {
			j.err = unix.EEXIST
		}
		switch dbox := maildir.IsDboxFile(f.path()); {
		case dbox && r.claimed[f.path()]:
			j.err = errDboxConflict
		case dbox && !r.DryRun && (!r.made[j.dir] || f.dir.unindexed):
			r.note(noteResync)
		}
		if j.err == nil && isMessagePath(f.path()) && (!f.dir.removed() || f.dir.byServer || f.dir.unindexed) {
			r.note(noteSdboxFlags)
		}
		r.claimed[f.path()] = true
	}
	if j.err == nil {
		j.err = r.checkEncryption(ctx, f.Ino.Volume(), j.dir)
	}
	return j
}

// copyFolder copies the messages of one folder, or other files if folder is empty.
func (r *restore) copyFolder(ctx context.Context, folder string, jobs []*job) {
	copyAll := func() {
		var copies errgroup.Group
		copies.SetLimit(copyWorkers)
		for _, j := range jobs {
			copies.Go(func() error {
				j.err = r.copyFile(ctx, j.file, j.dir, j.name)
				return nil
			})
		}
		_ = copies.Wait() // the jobs hold the errors
	}
	if folder == "" {
		copyAll()
		return
	}
	// A message keeps its UID only if it returns together with its folder.
	var renumber []string
	unopened := r.made[folder] && !exists(folder, mailmerge.IndexLog)
	for _, j := range jobs {
		if !unopened || time.Duration(j.file.dir.deleted-j.Deleted) > removalTime {
			renumber = append(renumber, j.name)
		}
	}
	err := r.folders[folder].Add(ctx, renumber, copyAll)
	for _, j := range jobs {
		j.err = cmp.Or(j.err, err)
	}
}

// run copies the files of a batch, makes them durable, and removes their entries.
func (r *restore) run(ctx context.Context, batch []*job) error {
	byFolder := map[string][]*job{}
	for _, j := range batch {
		folder := ""
		if j.isMessage() {
			folder = filepath.Dir(j.dir)
		}
		if j.err == nil && !r.DryRun {
			byFolder[folder] = append(byFolder[folder], j)
		}
	}
	for folder, jobs := range byFolder {
		r.copyFolder(ctx, folder, jobs)
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	written := map[string]bool{}
	for _, j := range batch {
		it := j.item()
		if it.Name, it.Path = j.name, filepath.Join(j.dir, j.name); j.isMessage() {
			it.Folder = filepath.Dir(j.dir)
		}
		switch j.err {
		case nil:
			if r.DryRun && r.snapshot != nil {
				it.file = j.file
				r.ReadHeaders(ctx, &it)
			}
			r.result.Restored, written[j.dir] = append(r.result.Restored, it), true
			r.gone.file(j.file)
		case unix.EEXIST: // a wrapped EEXIST is about another name
			r.result.Existing = append(r.result.Existing, it)
		default:
			it.Error = j.err.Error()
			r.result.Failed = append(r.result.Failed, it)
		}
	}
	r.Progress(int64(len(r.result.Restored)+len(r.result.Existing)+len(r.result.Failed)), r.total)
	if r.DryRun {
		return nil
	}
	var failed error
	for dir := range written {
		failed = errors.Join(failed, r.inDir(dir, (*os.File).Sync))
	}
	if failed != nil || r.snapshot != nil {
		return failed
	}
	if err := r.markRestored(ctx, batch); err != nil {
		return err
	}
	return r.gone.commit(ctx, r.Mount)
}
