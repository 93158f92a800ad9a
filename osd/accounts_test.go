package osd

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/osd/tier"
)

func TestUpkeepReadsOnlyChangedAccounts(t *testing.T) {
	const accounts = 200
	root := objstore.VolumeRoot(0)
	withColdCluster(t, func(t *testing.T, c *coldCluster) {
		must := func(change objstore.Change) objstore.Ino {
			res, err := c.apply(objstore.Request{}, change)
			require(t, err)
			return res.Attr.Ino
		}
		deliver := func(account objstore.Ino, name string) objstore.Ino {
			ino := must(objstore.Create{Parent: account, Name: name, Mode: objstore.ModeRegular})
			must(objstore.Write{Ino: ino, Size: 1024, Mtime: 1, Extents: []objstore.Extent{{Len: 1024, Kind: objstore.Resident, Data: make([]byte, 1024)}}})
			return ino
		}
		domain := must(objstore.Create{Parent: root, Name: "example.org", Mode: objstore.ModeDir})
		must(objstore.SetXattr{Ino: domain, Name: quota.Attr, Value: []byte{0: 1, 14: 1, 16: 0}}) // 65,536 files
		must(objstore.ReserveVolume{Parent: domain, Name: "next"})                                // volume 1 exists
		var last objstore.Ino
		for i := range accounts {
			last = must(objstore.ReserveVolume{Parent: domain, Name: "next"})
			must(objstore.InitVolume{Vol: last.Volume(), Parent: domain, Mode: objstore.ModeDir})
			must(objstore.AttachVolume{Parent: domain, Name: fmt.Sprint(i), Vol: last.Volume()})
		}
		deleted := deliver(last, "deleted")
		must(objstore.Remove{Parent: last, Name: "deleted"})
		must(objstore.Purge{Vol: last.Volume(), Inos: []objstore.Ino{deleted}})
		time.Sleep(2 * accountsEvery)

		pg := c.m.Group(last.Volume())
		leader := func(pg uint32) *OSD {
			all := c.all()
			return all[slices.IndexFunc(all, func(o *OSD) bool { return leads(o, pg) })]
		}
		old := leader(pg)
		c.setMap(func(m *objstore.Map) { m.OSD(old.opt.ID).AvoidLeading = true })
		time.Sleep(10 * time.Second)
		o := leader(pg)
		if o == old {
			t.Fatal("the leader has not changed")
		}
		count := func(job string, limit int64, run func()) {
			c.reads.Store(0)
			run()
			if t.Logf("%s: %d reads", job, c.reads.Load()); c.reads.Load() > limit {
				t.Errorf("%s: want at most %d reads", job, limit)
			}
		}
		sum := func(want uint64) {
			if u, _, err := leader(c.m.Group(0)).loadDomain(t.Context(), domain); err != nil || u.Used.Files != want {
				t.Errorf("the domain has %d files, want %d: %v", u.Used.Files, want, err)
			}
		}
		count("trash", 0, func() {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			if o.expirer.Run(ctx); !o.TrashStatus().Counted || o.TrashStatus().Bytes != 1024 {
				t.Errorf("trash: %+v", o.TrashStatus())
			}
		})
		count("tiering", 16, func() {
			_, err := o.tiers.Page(pg, objstore.ColdQuery{Worker: 1})
			require(t, err)
		})
		count("first sum", 5, func() { sum(accounts) })
		count("second sum", 2, func() { sum(accounts) })
		deliver(last, "new")
		count("sum after a delivery", 10, func() { sum(accounts + 1) })

		tomorrow := tier.New(tierStore{o}, clockwork.NewFakeClockAt(time.Now().Add(24*time.Hour)), o.log)
		if page, err := tomorrow.Page(pg, objstore.ColdQuery{Worker: 1}); err != nil || len(page.Files) != 1 {
			t.Errorf("a day later, %d files are due for tiering, want 1: %v", len(page.Files), err)
		}
	}, func(m *objstore.Map) {
		m.Format = objstore.MapFormat
		m.Trash = objstore.TrashRules{{Dir: root, Path: "/", Seconds: 3600}}
		m.Tier = objstore.TierRules{{Dir: root, Path: "/", Pool: 1, Seconds: 30 * 86400}}
	})
}
