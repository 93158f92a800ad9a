package job

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
)

const (
	format     = 1
	recordFile = "job.json"
)

// records is a directory with a subdirectory for each job.
type records[R any] string

func (d records[R]) of(id string) string { return filepath.Join(string(d), id) }

func (d records[R]) save(j *Job[R]) error {
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.of(j.ID), 0o700); err != nil {
		return err
	}
	if err := durable.Replace(filepath.Join(d.of(j.ID), recordFile), data); err != nil {
		return err
	}
	return durable.SyncDir(string(d))
}

func (d records[R]) remove(id string) error { return os.RemoveAll(d.of(id)) }

// load returns the jobs, oldest first. It marks the running ones as interrupted, and deletes their files.
func (d records[R]) load(log *slog.Logger) (jobs []*Job[R], _ error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		j, err := d.read(e.Name(), log)
		if err != nil {
			return nil, err
		}
		if j == nil || j.State == Running || j.State == Interrupted {
			if err := d.removeFiles(e.Name(), j == nil); err != nil {
				return nil, err
			}
		}
		if j == nil {
			continue
		}
		if j.State == Running {
			j.State, j.Error, j.Ended = Interrupted, interruption, time.Now()
			if err := d.save(j); err != nil {
				return nil, err
			}
		}
		jobs = append(jobs, j)
	}
	slices.SortFunc(jobs, func(a, b *Job[R]) int { return a.Started.Compare(b.Started) })
	return jobs, nil
}

// read returns nil for a job that never started, or whose record is damaged.
func (d records[R]) read(id string, log *slog.Logger) (*Job[R], error) {
	file := filepath.Join(d.of(id), recordFile)
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	j := &Job[R]{ended: make(chan struct{})}
	close(j.ended)
	switch err := json.Unmarshal(data, j); {
	case j.Format > format:
		return nil, fault.Newer.Errorf("%s has format %d, and this release reads up to %d; upgrade Pillarbox or remove that directory", file, j.Format, format)
	case err != nil || j.ID != id:
		log.Warn("deleting the damaged record of a job", "file", file, "err", err)
		return nil, nil
	}
	return j, nil
}

func (d records[R]) removeFiles(id string, withRecord bool) error {
	if withRecord {
		return d.remove(id)
	}
	entries, err := os.ReadDir(d.of(id))
	for _, e := range entries {
		if e.Name() != recordFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.of(id), e.Name())))
		}
	}
	return err
}
