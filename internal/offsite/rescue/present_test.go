package rescue

import (
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestRenamedMessageIsComparedByContents(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/0", "/alice/.Done/cur/00")
	old := live.fork()
	put := func(s *testStore, name, text string, mtime int64) objstore.Ino {
		ino := s.appendTo(name, text)
		s.apply(objstore.SetAttr{Ino: ino, Set: objstore.SetMtime, Mtime: mtime})
		return ino
	}
	put(old, "/alice/cur/renamed", smallBody, 1)
	put(old, "/alice/cur/different", smallBody, 2)
	put(old, "/alice/cur/damaged", smallBody, 3)
	put(old, "/alice/cur/uploaded,S=8000", smallBody, 1e9)
	put(old, "/alice/.Done/cur/4,S=8000", smallBody, 1e9) // for another label
	put(old, "/alice/cur/moved,S=8000", smallBody, 2e9)
	live.put("/alice/cur/000") // so that the inode numbers differ
	put(live, "/alice/.Done/cur/1,W=8000", smallBody, 1)
	put(live, "/alice/.Done/cur/2,W=8000", strings.ToUpper(smallBody), 2)
	live.loseSmallBody(put(live, "/alice/.Done/cur/3,W=8000", smallBody, 3))
	put(live, "/alice/.Done/cur/4,S=8000", smallBody, 1e9)
	put(live, "/alice/.Done/cur/5,S=8000", smallBody, 2e9)
	live.want("delivered", live.rescue(old).Delivered, "/alice/cur/different", "/alice/cur/damaged", "/alice/cur/uploaded,S=8000")
}
