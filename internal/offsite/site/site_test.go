package site

import (
	"fmt"
	"maps"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/siteapi"
)

func FuzzLayout(f *testing.F) {
	for _, seed := range []string{"3", "4+2:hdd:osd", "0", "1+1", "3+", "3:ssd:hdd", "-1", "300", "2+1+1", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := parseLayout(text)
		if err != nil {
			return
		}
		cm := &objstore.Map{FSID: "x", Epoch: 1, Format: objstore.MapFormat, VolumeDepth: 2, Pools: []objstore.Pool{
			{Name: "meta", Kind: objstore.MetaPool, Size: 1, MinSize: 1, PGs: 1},
			l.of(objstore.Pool{ID: 1, Name: "data", Kind: objstore.DataPool, PGs: 1, ChunkSize: objstore.ChunkSize}),
		}}
		if again, err := parseLayout(l.String()); err != nil || again != l || cm.Validate() != nil {
			t.Errorf("%q is %v, and then %v: %v, %v", text, l, again, err, cm.Validate())
		}
	})
}

func TestLayoutShrinks(t *testing.T) {
	for _, c := range []struct{ from, hosts, want string }{
		{"4+2", "abcdef", "4+2"}, {"4+2:hdd", "abcdef", "4+2"}, {"4+2", "abcd", "3"}, {"3:rack", "abc", "3"},
		{"3", "ab", "2"}, {"2+1", "aaa", "2+1:osd"}, {"4+2:hdd", "a", "1"},
	} {
		cm := &objstore.Map{}
		for id, host := range c.hosts {
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: id, Host: string(host), Weight: 1, In: true})
		}
		if l, err := parseLayout(c.from); err != nil || l.shrunk(cm).String() != c.want {
			t.Errorf("%+v: got %v, %v", c, l.shrunk(cm), err)
		}
	}
}

func TestRestoreOntoOneServerNeedsNoLayout(t *testing.T) {
	const refused = ""
	for _, c := range []struct{ from, hosts, want string }{
		{"3", "a", "1"}, {"3", "aa", "2:osd"}, {"2:osd", "a", "1"}, {"3", "abc", "3"},
		{"3", "ab", refused}, {"2+1", "a", refused}, {"3:ssd", "a", refused}, {"3:rack", "a", refused}, {"4", "a", refused},
	} {
		cm := &objstore.Map{}
		for id, host := range c.hosts {
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: id, Host: string(host), Weight: 1, In: true})
		}
		from, err := parseLayout(c.from)
		if err != nil {
			t.Fatal(err)
		}
		got := refused
		p, err := poolPlan{}.localPool(from.of(objstore.Pool{ID: 1, Name: "data", Kind: objstore.DataPool}), cm)
		if err == nil {
			got = Describe(&p)
		}
		if got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestNextAction(t *testing.T) {
	at := func(role objstore.SiteRole, term uint64) objstore.Site { return objstore.Site{Role: role, Term: term} }
	sent := objstore.Site{Role: objstore.SiteStandby, Handover: objstore.HandoverSent}
	for _, c := range []struct {
		a, b objstore.Site
		want action
	}{
		{at(objstore.SitePrimary, 0), at(objstore.SiteStandby, 0), follow},
		{at(objstore.SiteDemoted, 0), at(objstore.SiteStandby, 0), follow},
		{sent, at(objstore.SiteStandby, 0), handOver},
		{at(objstore.SitePromoting, 1), sent, awaitPromotion},
		{at(objstore.SitePrimary, 1), sent, follow},
		{at(objstore.SitePromoting, 1), at(objstore.SitePrimary, 0), supersede},
		{at(objstore.SitePrimary, 1), at(objstore.SiteDemoted, 0), supersede},
		{at(objstore.SitePrimary, 1), at(objstore.SiteDemoted, 1), supersede},
		{at(objstore.SitePrimary, 1), at(objstore.SiteSuperseded, 0), awaitRejoin},
		{at(objstore.SitePrimary, 1), at(objstore.SitePrimary, 1), conflict},
	} {
		if got := nextAction(c.a, c.b); got != c.want || precedes(c.b, c.a) || c.a != c.b && !precedes(c.a, c.b) {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestRootRepair(t *testing.T) {
	r := &rootRepair{root: &volume.MapView{}}
	changes := []objstore.Change{objstore.InitVolume{}}
	for vol := objstore.VolumeID(1); vol <= 3; vol++ {
		name := fmt.Sprint("user", vol)
		changes = append(changes, objstore.ReserveVolume{Parent: rootDir, Name: name}, objstore.AttachVolume{Vol: vol, Parent: rootDir, Name: name})
	}
	for _, c := range changes {
		if _, err := r.apply(c); err != nil {
			t.Fatal(err)
		}
	}
	_, skip, err := volume.Fork(r.root, objstore.RootVolume, 100, 100)
	if r.root.Apply(skip); err != nil {
		t.Fatal(err)
	}
	// Volume 2 has not arrived, 3 is removed, and the root volume does not know 4 and 5.
	for range 2 {
		if err := r.run([]siteapi.Volume{{ID: 0}, {ID: 1}, {ID: 3, Removed: true}, {ID: 4}, {ID: 5, Empty: true}}); err != nil {
			t.Fatal(err)
		}
	}
	names := map[string]objstore.VolumeID{}
	lost, _ := volume.Lookup(r.root, rootDir, lostAndFound)
	for _, dir := range []objstore.Ino{rootDir, lost.Ino} {
		for e, err := range objstore.Entries(t.Context(), volume.Tree{View: r.root}, dir) {
			if err != nil {
				t.Fatal(err)
			}
			names[e.Name] = e.Ino.Volume()
		}
	}
	pending, err := volume.Pending(r.root)
	if !maps.Equal(names, map[string]objstore.VolumeID{"user1": 1, lostAndFound: 0, "volume-4": 4}) || fmt.Sprint(pending) != "[2 3 5]" || len(r.notes) != 3 || err != nil {
		t.Errorf("names %v, pending %v, notes %q, %v", names, pending, r.notes, err)
	}
	if err := volume.Check(r.root, objstore.RootVolume, func(p volume.Problem) { t.Error(p) }); err != nil {
		t.Error(err)
	}
}
