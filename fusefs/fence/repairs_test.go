package fence

import (
	"context"
	"fmt"
	"testing"
	"time"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/objstore"
)

func TestRepairOfMdboxFileLosesNoMail(t *testing.T) {
	const header, unfinished = "2 M1e C1\n", "\x00\x00\x00half a message"
	record := func(guid string) string {
		return fmt.Sprintf("\x01\x02N %8s %016X\ntext\n\x01\x03\nG%s\n\n", "", 4, guid)
	}
	a, b := record("a"), record("b")
	for name, c := range map[string]struct {
		old  string
		age  time.Duration
		role caller.Role
		want error
	}{
		"an unfinished record":        {old: a + unfinished, role: caller.Session},
		"a file that is intact again": {old: a, role: caller.Session, want: objstore.Fenced},
		"a later message":             {old: a + b + unfinished, role: caller.Session, want: objstore.Fenced},
		"a file that nobody changes":  {old: a + b, age: rebuildTime, role: caller.Session},
		"a rename by another program": {old: a + b, role: caller.NotDovecot},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(m *mount) {
				lmtp, repairer := m.host.Start(caller.Agent), m.host.Start(c.role)
				old, repaired := m.create(lmtp, top, "m.1"), m.create(repairer, top, ".temp.1")
				for f, text := range map[*File]string{old: c.old, repaired: a} {
					_, err := f.Write(m.Context(), []byte(header+text), 0, cachefs.WriteOptions{})
					m.want("write", err, nil)
				}
				time.Sleep(c.age)
				m.want("rename", m.Rename(m.Context(), repairer.PID, objstore.Rename{OldParent: top, OldName: ".temp.1", NewParent: top, NewName: "m.1"}), c.want)
				var wantAppend error
				if c.want == nil {
					wantAppend = objstore.Fenced
				}
				m.want("append", m.ChangeData(m.Context(), lmtp.PID, old.Ino(), func(context.Context) error { return nil }), wantAppend)
			})
		})
	}
}
