package mon

import (
	"strings"
	"testing"
)

const force = "force"

// The first matching handler wins, so a command must stand before one that it extends.
func TestNoHandlerIsShadowed(t *testing.T) {
	for i, h := range handlers {
		for _, earlier := range handlers[:i] {
			if earlier.Matches(h.Words(), nil) {
				t.Errorf("%q hides %q", earlier.Name, h.Name)
			}
		}
	}
}

func TestClientCommands(t *testing.T) {
	var allowed []string
	for _, h := range handlers {
		if IsClientCommand(h.Words(), nil) {
			allowed = append(allowed, h.Name)
		}
	}
	const want = "status, upgrade conversion, audit add, access ls, backup status, backup report pending, erasure announce, ship report pending, backup report verified, backup report result, backup report running, backup report expected, ship report end, ship report verified, backup report key, key holders, backup report needed, backup report forked, backup report, ship report uncovered, ship report forked, ship report ahead, ship report replaced, ship report, alerts kept, alerts resume, mail-servers report, growth get, growth record, growth baseline, s3 keys, s3 keys, s3 tempurl-secret, s3 bind"
	if got := strings.Join(allowed, ", "); got != want {
		t.Errorf("a client may send: %s", got)
	}
	if IsClientCommand([]string{"s3"}, nil) || IsClientCommand(nil, nil) {
		t.Error("a client may send an unknown command")
	}
}
