package osd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/kvdb"
)

// salvageFile exists from before a salvaged database replaces the damaged one until its
// volumes are repaired. Open refuses the OSD meanwhile.
const salvageFile = "salvage.json"

// salvageState is the content of salvageFile.
type salvageState struct {
	Quarantine string         `json:"quarantine"` // relative to the OSD's directory
	Salvaged   *kvdb.Salvaged `json:"salvaged"`
}

// refuseUnfinishedSalvage keeps a store with lost records from serving them as absent.
func refuseUnfinishedSalvage(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, salvageFile)); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, error(&DatabaseError{File: filepath.Join(dir, dbDir), Offset: -1, Why: "its repair was interrupted"}))
	}
	return nil
}

// Salvage repairs the stopped OSD of a single-node store whose database is damaged, and
// reports what is lost. It keeps the damaged database, the report and all bodies that no
// file refers to in the directory that the report names. It continues an interrupted run.
func Salvage(ctx context.Context, opt Options, check CheckOptions, damage error) (*CheckReport, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}
	opt.salvaging = true
	state, err := replaceDatabase(ctx, opt, damage)
	if err != nil {
		return nil, fmt.Errorf("salvage the database: %w", err)
	}
	rare.Hit(rare.DatabaseSalvaged)
	quarantine := filepath.Join(opt.Dir, state.Quarantine)
	if err := saveUnreferenced(ctx, opt, filepath.Join(quarantine, "bodies")); err != nil {
		return nil, fmt.Errorf("save the bodies of lost files: %w", err)
	}
	o, err := Open(ctx, opt)
	if err != nil {
		return nil, err
	}
	report, err := (&volumeSalvage{o: o, Salvaged: state.Salvaged}).run(ctx, check)
	if err == nil { // before Close, in case that fails
		report.Quarantine = quarantine
		err = appendReport(filepath.Join(quarantine, "report.txt"), report)
	}
	if err = errors.Join(err, o.Close()); err != nil {
		return nil, err
	}
	return report, errors.Join(os.Remove(filepath.Join(opt.Dir, salvageFile)), durable.SyncDir(opt.Dir))
}

// replaceDatabase exchanges the damaged database for a salvaged one, unless an earlier run has.
func replaceDatabase(ctx context.Context, opt Options, damage error) (state salvageState, err error) {
	state, err = loadSalvage(opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		state, err = beginSalvage(ctx, opt, damage)
	}
	if err != nil {
		return state, err
	}
	current := filepath.Join(opt.Dir, dbDir)
	quarantine := filepath.Join(opt.Dir, state.Quarantine)
	for _, move := range [][2]string{{current, filepath.Join(quarantine, dbDir)}, {filepath.Join(quarantine, "new"), current}} {
		// A move that an earlier run has made fails with one of these errors.
		err := unix.Renameat2(unix.AT_FDCWD, move[0], unix.AT_FDCWD, move[1], unix.RENAME_NOREPLACE)
		if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
			return state, fmt.Errorf("rename %s to %s: %w", move[0], move[1], err)
		}
		if err := errors.Join(durable.SyncDir(quarantine), durable.SyncDir(opt.Dir)); err != nil {
			return state, err
		}
	}
	return state, nil
}

func loadSalvage(dir string) (state salvageState, err error) {
	path := filepath.Join(dir, salvageFile)
	saved, err := os.ReadFile(path)
	if err == nil && (json.Unmarshal(saved, &state) != nil || state.Salvaged == nil) {
		err = fmt.Errorf("%s does not decode: %w", path, objstore.Corrupt)
	}
	return state, err
}

// beginSalvage builds the new database in a quarantine directory.
func beginSalvage(ctx context.Context, opt Options, damage error) (state salvageState, err error) {
	quarantine, err := newQuarantine(opt.Dir, damage)
	if err != nil {
		return state, err
	}
	state.Quarantine = filepath.Base(quarantine)
	if state.Salvaged, err = salvageDatabase(ctx, opt, filepath.Join(quarantine, "new")); err != nil {
		return state, errors.Join(err, os.RemoveAll(quarantine))
	}
	saved, err := json.Marshal(state)
	if err = errors.Join(err, durable.SyncDir(quarantine)); err != nil {
		return state, err
	}
	return state, durable.Replace(filepath.Join(opt.Dir, salvageFile), saved)
}

// saveUnreferenced copies the chunks that the repair will remove into a directory.
func saveUnreferenced(ctx context.Context, opt Options, dir string) (err error) {
	opt.ReadOnly = true
	o, err := Open(ctx, opt)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	err = o.eachChunk(ctx, func(objstore.ChunkID) bool { return true }, func(ids []objstore.ChunkID) error {
		for _, id := range ids {
			if err := saveIfUnreferenced(o, id, dir); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, durable.SyncDir(dir))
}

func saveIfUnreferenced(o *OSD, id objstore.ChunkID, dir string) error {
	pg := o.Map().Group(id.Ino.Volume())
	known, err := view(o, pg, func(v volume.View) (bool, error) {
		if freed, err := volume.IsFreed(v, id); freed || err != nil {
			return freed, err
		}
		return volume.References(v, id)
	})
	if err != nil || known || o.chunkGone(pg, id) {
		return err
	}
	loc, err := o.locate(id)
	data := make([]byte, loc.Len)
	if err == nil {
		err = o.chunks.Read(loc, id, 0, data)
	}
	if errors.Is(err, objstore.Corrupt) || objstore.Gone(err) {
		return nil // an outdated location of a body that was deleted
	}
	if err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, bodyFileName(id)), data)
}

// bodyFileName starts with the inode as problems name it, and sorts a file's chunks by position.
func bodyFileName(id objstore.ChunkID) string {
	return fmt.Sprintf("%v.%06d.%016x", id.Ino, id.Index, id.Version)
}

func appendReport(path string, report *CheckReport) error {
	earlier, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := &strings.Builder{}
	for _, p := range report.Problems {
		fmt.Fprintln(text, p)
		for _, path := range report.Paths[p.Ino] {
			fmt.Fprintf(text, "    in %q\n", path)
		}
	}
	return durable.Replace(path, append(earlier, text.String()...))
}
