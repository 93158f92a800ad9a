package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// journal records the tests that have passed, so that an interrupted run can resume.
// A nil journal records nothing.
type journal struct {
	file   *os.File
	passed map[string]bool // in earlier runs
	err    error
}

// resume opens the journal of the checked-out commit. It returns nil if the results
// would not describe that commit, or if the tests are to be repeated.
func resume(ctx context.Context, o Options, root string) (*journal, error) {
	changes, err := output(ctx, root, "git", "status", "--porcelain")
	seed := os.Getenv("PILLARBOX_TEST_SEED")
	repeats := o.Count != 1 || seed != "" && seed != "random"
	if err != nil || changes != "" || repeats {
		return nil, err
	}
	commit, err := output(ctx, root, "git", "rev-parse", "HEAD")
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("%s %q %t", strings.TrimSpace(commit), append([]string{o.Run, o.Race, o.Bulk, seed, os.Getenv("PILLARBOX_TEST_SOAK")}, o.Args...), o.Short)
	return openJournal(filepath.Join(root, "bin", "test", "passed"), key)
}

// openJournal reads a file with a key on its first line and one test on each further
// line. It empties the file if that has another key.
func openJournal(path, key string) (*journal, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(f)
	j := &journal{file: f, passed: map[string]bool{}}
	names, same := strings.CutPrefix(string(content), key+"\n")
	switch {
	case err != nil:
	case same:
		names = names[:strings.LastIndex(names, "\n")+1] // a partial line could be another test's name
		for name := range strings.Lines(names) {
			j.passed[strings.TrimSuffix(name, "\n")] = true
		}
		err = f.Truncate(int64(len(key) + 1 + len(names)))
	default:
		if err = f.Truncate(0); err == nil {
			_, err = fmt.Fprintln(f, key)
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return j, nil
}

func (j *journal) has(name string) bool { return j != nil && j.passed[name] }

func (j *journal) add(r Result) {
	if j != nil && j.err == nil && r.Status == Passed {
		_, j.err = fmt.Fprintln(j.file, r.Name)
	}
}

func (j *journal) close() error {
	if j == nil {
		return nil
	}
	return errors.Join(j.err, j.file.Close())
}
