package kvdb

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCloseReturnsIfNoTableCanBeWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "db")
	db := open(t, dir)
	txn := db.badger.NewTransactionAt(0, true)
	if err := errors.Join(txn.Set([]byte("key"), []byte("value")), txn.CommitAt(1, nil), os.Rename(dir, dir+".gone")); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err == nil || !strings.Contains(err.Error(), ".sst") {
		t.Errorf("got %v, want the error of the table", err)
	}
}
