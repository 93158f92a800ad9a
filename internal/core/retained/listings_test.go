package retained

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// directory is a leader's listing.
type directory []objstore.DirEntry

func message(cookie uint64) objstore.DirEntry {
	return objstore.DirEntry{Name: fmt.Sprint("mail", cookie), Ino: objstore.Ino(cookie), Cookie: cookie, Attr: &objstore.Attr{Size: cookie}}
}

func newDirectory(messages uint64) (d directory) {
	for i := range messages {
		d = append(d, message(3+2*i))
	}
	return d
}

func (d directory) page(p Page) (list []objstore.DirEntry) {
	for _, e := range d {
		if e.Cookie <= p.After || len(list) == p.Limit {
			continue
		}
		if e.Attr = new(*e.Attr); !p.Attrs {
			e.Attr = nil
		}
		list = append(list, e)
	}
	return list
}

// changed returns a copy with a random change. Cookies repeat, as they do after a rollback.
func (d directory) changed(r *rand.Rand) directory {
	d = slices.Clone(d)
	cookie := 3 + r.Uint64N(500)
	i := countUpTo(d, cookie-1)
	if i == len(d) || d[i].Cookie != cookie {
		return slices.Insert(d, i, message(cookie))
	}
	switch r.IntN(4) {
	case 0:
		d[i].Name += "S"
	case 1:
		d[i].Ino++
	case 2:
		d[i].Attr = &objstore.Attr{Size: r.Uint64()}
	default:
		return slices.Delete(d, i, min(len(d), i+1+r.IntN(10)))
	}
	return d
}

// respond checks that an offer results in the leader's page, and counts the entries that were sent.
func (d directory) respond(t *testing.T, o PageOffer, blocks []Block) (got []objstore.DirEntry, sent int) {
	t.Helper()
	rest, omitted := OmitBlocks(d.page(o.page), blocks)
	got, err := o.Complete(rest, omitted)
	if want := d.page(o.page); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v: got %v, want %v: %v", o.page, got, want, err)
	}
	return got, len(rest)
}

// Two clients have overlapping requests, while the directory changes and their caches evict.
func TestPagesMatchLeader(t *testing.T) {
	r, d := harness.Rand(t), newDirectory(200)
	earlier, clients := d, []*Cache{newCache(), newCache()}
	var inFlight []PageOffer
	saved := 0
	for range 10_000 {
		c := clients[r.IntN(len(clients))]
		switch n := r.IntN(100); {
		case n == 0:
			d, earlier = earlier, d
		case n == 1:
			c.SetLimit(r.Int64N(200_000))
		case n < 20:
			d = d.changed(r)
		case len(inFlight) < 3:
			inFlight = append(inFlight, c.OfferPage(Page{After: r.Uint64N(500), Limit: r.IntN(150), Attrs: n%2 == 0}))
		default:
			i := r.IntN(len(inFlight))
			o, blocks := inFlight[i], inFlight[i].Blocks
			inFlight = slices.Delete(inFlight, i, i+1)
			if n%10 == 0 { // a leader of an older release
				blocks = nil
			}
			got, sent := d.respond(t, o, blocks)
			saved += len(got) - sent
			overwriteAttrs(got)
		}
		checkSize(t, c)
	}
	if saved == 0 {
		t.Error("no entry was ever omitted")
	}
}

func overwriteAttrs(list []objstore.DirEntry) {
	for _, e := range list {
		if e.Attr != nil {
			e.Attr.Size++
		}
	}
}

func TestSmallChangeCostsFewEntries(t *testing.T) {
	const messages, pageSize, blockSize = 50_000, 4096, 64
	c, d := newCache(), newDirectory(messages)
	list := func(what string, attrs bool, limit int) {
		t.Helper()
		total := 0
		for p := (Page{Limit: pageSize, Attrs: attrs}); ; {
			o := c.OfferPage(p)
			got, sent := d.respond(t, o, o.Blocks)
			if total += sent; len(got) < pageSize {
				break
			}
			p.After = got[pageSize-1].Cookie
		}
		if total > limit {
			t.Errorf("%s: the leader sent %d entries, want at most %d", what, total, limit)
		}
	}
	list("cold", true, messages)
	list("only the names", false, 0)
	list("attributes again", true, 0)
	d = append(d, message(3*messages))
	list("a delivery", false, 1)
	d[messages/2].Name += "S"
	list("a flag change", false, blockSize)
	d = d[1:]
	list("an expunge that shifts all pages", false, blockSize)
}

// A field that the digest lacks would be served stale.
func TestDigestCoversEveryField(t *testing.T) {
	e, d := message(3), digester{attrs: true}
	for _, v := range []reflect.Value{reflect.ValueOf(e.Attr).Elem(), reflect.ValueOf(&e).Elem()} {
		for i := range v.NumField() {
			before := d.sum([]objstore.DirEntry{e})
			switch f := v.Field(i); {
			case f.CanInt():
				f.SetInt(f.Int() + 1)
			case f.CanUint():
				f.SetUint(f.Uint() + 1)
			case f.Kind() == reflect.Bool:
				f.SetBool(true)
			case f.Kind() == reflect.String:
				f.SetString("mail4")
			default:
				f.SetZero()
			}
			if d.sum([]objstore.DirEntry{e}) == before {
				t.Errorf("the digest ignores %v.%s", v.Type(), v.Type().Field(i).Name)
			}
		}
	}
}

// Whatever a leader responds, an accepted page is sorted, within its limit, and lacks nothing.
func FuzzComplete(f *testing.F) {
	f.Add([]byte{3, 40}, []byte{0, 1, 1, 1})
	f.Add([]byte{5}, []byte{1, 1, 1, 1})          // an entry inside an omitted block
	f.Add([]byte{40, 41, 42}, []byte{1, 1, 1, 1}) // above the limit
	f.Add([]byte{}, []byte{1})
	f.Add([]byte{9, 8}, []byte{})
	f.Fuzz(func(t *testing.T, cookies, flags []byte) {
		const blockSize = 4
		c, p := newCache(), Page{After: 2, Limit: 18}
		newDirectory(4*blockSize).respond(t, c.OfferPage(p), nil)
		var rest []objstore.DirEntry
		for _, cookie := range cookies {
			rest = append(rest, message(uint64(cookie)))
		}
		var omitted []bool
		want := len(rest)
		for _, flag := range flags {
			omitted, want = append(omitted, flag%2 == 1), want+blockSize*int(flag%2)
		}
		got, err := c.OfferPage(p).Complete(rest, omitted)
		checkSize(t, c)
		if err != nil {
			return
		}
		if len(got) != want || want > p.Limit {
			t.Errorf("accepted %d of %d entries for a limit of %d", len(got), want, p.Limit)
		}
		for i := 1; i < len(got); i++ {
			if got[i].Cookie <= got[i-1].Cookie {
				t.Fatalf("accepted %v", got)
			}
		}
	})
}
