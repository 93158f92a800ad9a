package inotify

import (
	"testing"

	"pillarbox/objstore"
)

func TestReduceEvent(t *testing.T) {
	const source, target, file = 2, 3, 4
	move := objstore.Event{Kind: objstore.Moved, Ino: file, Dir: source, Name: "a", NewDir: target, NewName: "b"}
	for cached, want := range map[[2]objstore.Ino]objstore.Event{
		{source, target}: move,
		{source}:         {Kind: objstore.Removed, Ino: file, Dir: source, Name: "a"},
		{target}:         {Kind: objstore.Created, Ino: file, Dir: target, Name: "b"},
		{file}:           {Kind: objstore.Modified, Ino: file},
		{}:               {},
	} {
		got, ok := reduceEvent(move, func(ino objstore.Ino) bool { return ino == cached[0] || ino == cached[1] })
		if ok != (want.Kind != 0) || ok && got != want {
			t.Errorf("with %v cached: %v, %v; want %v", cached, got, ok, want)
		}
	}
}

func TestReplayInventsNoAccountAttributes(t *testing.T) {
	rp := replay{event: objstore.Event{Kind: objstore.Created, Dir: mountRoot, Ino: objstore.VolumeRoot(7), Type: objstore.ModeDir}}
	if a, _ := rp.subject(); a.Ino == rp.event.Ino || !a.IsDir() {
		t.Errorf("an account that was not read is described as %+v", a)
	}
}
