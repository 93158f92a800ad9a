package export

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyLeftoversWithAnIntactCopyHaveMoved(t *testing.T) {
	top, e := t.TempDir(), earlier{files: map[string]string{}}
	write := func(name, text string, mtime int64) string {
		path := filepath.Join(top, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, time.Time{}, time.Unix(mtime, 0))); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("cur/1:2,", "one", 1)
	write("cur/2:2,", "two", 2)
	want := map[string]bool{
		write(".Moved/cur/1:2,S", "one", 1):  true,
		write(".Renamed/cur/3:2,", "two", 2): true,
		write(".Changed/cur/1:2,", "ONE", 1): false,
		write(".Alike/cur/4:2,", "TWO", 2):   false,
		write(".Later/cur/5:2,", "two", 5):   false,
	}
	for path := range want {
		e.files[identity(path)] = path
	}
	if got, err := e.findMoved(t.Context(), top); err != nil || !maps.Equal(got, want) {
		t.Errorf("moved: %v, want %v: %v", got, want, err)
	}
}
