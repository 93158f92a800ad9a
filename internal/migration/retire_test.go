package migration

import (
	"context"
	"os"
	"testing"
)

func TestOldDisksWaitForABackup(t *testing.T) {
	o, needed, outage := newSite(t), false, os.ErrDeadlineExceeded
	o.Force = true
	o.NeedsBackup = func(moved bool) (bool, error) {
		needed = needed || moved && outage == nil
		return needed, outage
	}
	run(t, o)
	o = withDovecot(t, o, o.Dst, publicNamespace, o.Dst+"/public")
	want := func(when string, v Verdict) {
		if r := run(t, o); r.Retire != v {
			t.Errorf("%s: %+v", when, r)
		}
	}
	want("without the monitors", AfterBackup)
	outage = nil
	want("after their return", AfterBackup)
	needed = false
	want("after a backup", Retirable)
	o.ReadBackup = func(context.Context) error { return os.ErrNotExist }
	want("after the loss of the backup", AfterBackup)
}
