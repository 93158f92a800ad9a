package conn

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
)

func TestKeeperRefusesDescriptorsWithoutEAGAIN(t *testing.T) {
	getAttr := fuse.InHeader{Opcode: wire.OpGetAttr}
	for name, c := range map[string]struct {
		request []byte
		want    unix.Errno
	}{
		"stat": {wire.Encode(&fuse.GetAttrIn{InHeader: getAttr}), unix.EAGAIN},
		"read": {wire.Encode(&fuse.GetAttrIn{InHeader: getAttr, Flags_: fuse.FUSE_GETATTR_FH}), unix.ESTALE},
		"lock": {wire.Encode(&fuse.InHeader{Opcode: wire.OpSetLk}), unix.ESTALE},
	} {
		if got := refusal(c.request); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestKeeperSavesReleases(t *testing.T) {
	l := newLink(t)
	k, err := keep(l.device, 0)
	l.check(err)
	k.Refuse()
	l.send(2, wire.OpForget) // has no response
	l.send(3, wire.OpRelease)
	l.send(4, wire.OpUnlink)
	l.wantResponse(3, 0)
	l.wantResponse(4, unix.EAGAIN)
	if saved := k.StopRefusing(); len(saved) != 1 || wire.Decode[fuse.InHeader](saved[0]).Unique != 3 {
		t.Errorf("the next worker receives %v", saved)
	}
}
