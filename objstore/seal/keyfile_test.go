package seal

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func TestKeyFileAsEditorsSaveIt(t *testing.T) {
	key := NewMasterKey()
	good := string((*MasterKeys)(nil).With(key).encode())
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(good)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"byte order mark": "\ufeff" + good, "CRLF": strings.ReplaceAll(good, "\n", "\r\n"), "UTF-16": wide,
		"comment first": "\n# mx1\n" + good, "no-break spaces": strings.ReplaceAll(good, " ", "\u00a0"),
	} {
		if k, err := ParseKeys([]byte(text)); err != nil || k.Newest().key != key.key {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := ParseKeys([]byte("\nmy keys\n" + good)); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("text before the first line: %v", err)
	}
}
