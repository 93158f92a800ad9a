package alert

import (
	"net/http"
	"testing"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func TestEachErasureSendsOneAlert(t *testing.T) {
	const subject = "someone has erased accounts"
	s := newTestSite(t)
	announce := func(id string) { s.erasures = append(s.erasures, monapi.AnnouncedErasure{ID: id, Time: s.now}) }
	announce("aa01")
	s.pending = []objstore.Shortening{{Kind: objstore.RetentionErasure, Name: "/backup", From: 1}}
	contains(t, s.expect(subject), "aa01", "/backup", "erase cancel")
	s.now = s.now.Add(2 * remindAfter)
	s.expect("")

	announce("bb02")
	s.pending = nil
	s.status.Store(http.StatusBadGateway)
	s.expect("")
	s.status.Store(0)
	contains(t, s.expect(subject), "bb02", "completed or cancelled")
	s.expect("")
}
