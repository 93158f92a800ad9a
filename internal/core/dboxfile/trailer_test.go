package dboxfile

import (
	"bytes"
	"testing"
)

func FuzzLastGUID(f *testing.F) {
	end := []byte("text\n\x01\x03\nGforged\n\n\x01\x03\nR6b37651f\nG40ba0f39\nV12\n\n")
	if guid := LastGUID(string(end)); guid != "40ba0f39" {
		f.Errorf("the GUID is %q", guid)
	}
	f.Add(end)
	f.Fuzz(func(t *testing.T, end []byte) {
		if guid := LastGUID(string(end)); guid != "" && !bytes.Contains(end, []byte("\nG"+guid)) {
			t.Errorf("%q has no GUID %q", end, guid)
		}
	})
}
