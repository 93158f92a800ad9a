package wire

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

func TestShortMessageIsPaddedWithZeros(t *testing.T) {
	full := Encode(&fuse.InitIn{Major: 7, Flags: 1, Flags2: 2})
	if in := Decode[fuse.InitIn](full[:56]); in.Major != 7 || in.Flags64() != 1 {
		t.Errorf("decoded %+v", in)
	}
}
