package swiftapi

import (
	"reflect"
	"testing"
	"unicode/utf8"
)

// A client can send back the text of an ACL without changing it.
func FuzzContainerACL(f *testing.F) {
	f.Add(" .referrer: *.Example.org, .r:-a ,,.rlistings,AUTH_bob,x:carol,*:*", true)
	f.Add(".r:*", false)
	f.Fuzz(func(t *testing.T, text string, reading bool) {
		acl, ids, err := parseContainerACL(text, reading)
		if err != nil || !utf8.ValidString(text) {
			return
		}
		again, sameIDs, err := parseContainerACL(acl.Text, reading)
		if err != nil || !reflect.DeepEqual(acl, again) || !reflect.DeepEqual(ids, sameIDs) || !reading && len(acl.Referrers) > 0 {
			t.Errorf("%q gives %+v, and then %+v: %v", text, acl, again, err)
		}
	})
}

func FuzzRanges(f *testing.F) {
	f.Add("bytes=0-1, -3,20-", uint32(10))
	f.Fuzz(func(t *testing.T, header string, size uint32) {
		ranges, _ := parseRanges(header, uint64(size))
		for _, r := range ranges {
			if r.n == 0 || r.off+r.n > uint64(size) || len(ranges) > maxRanges {
				t.Errorf("%q of %d bytes gives %v", header, size, ranges)
			}
		}
	})
}
