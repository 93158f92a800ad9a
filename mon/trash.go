package mon

import (
	"slices"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// startTrash gives a new store's map its trash rule.
func startTrash(cm *objstore.Map, retention time.Duration) {
	cm.TrashHistory.PreservedSince = objstore.AlwaysPreserved
	if retention > 0 {
		cm.Trash.Set(objstore.TrashRule{Dir: objstore.VolumeRoot(objstore.RootVolume), Path: "/", Seconds: int64(retention / time.Second)})
	}
}

func setTrashRule(cm *objstore.Map, req monapi.TrashRule) error {
	rule := objstore.TrashRule{Dir: req.Dir, Path: req.Path, Seconds: req.Seconds}
	cancelShortenings(cm, req.Dir, objstore.RetentionTrashRemoval)
	if req.Seconds >= 0 { // otherwise the map's validation refuses the rule
		// A new rule starts with the inherited value, so later changes above it do not affect it.
		from := cm.Trash.Nearest(req.Dir, req.Parent).Seconds
		rule.Seconds = requestRetention(cm, objstore.Shortening{Kind: objstore.RetentionTrash, Dir: req.Dir, Name: req.Path, From: from, To: req.Seconds}, req.Defer)
		if rule.Seconds > from {
			cm.TrashHistory.EndRetention(req.Dir, time.Duration(from)*time.Second, time.Now())
		}
	}
	if req.Seconds > 0 || len(cm.Trash) > 0 || rule.Path != "/" { // a trash that was never on needs no rule
		cm.Trash.Set(rule)
	}
	return nil
}

func unsetTrashRule(cm *objstore.Map, req monapi.TrashRuleDir) error {
	own, above := cm.Trash.Nearest(req.Dir), cm.Trash.Nearest(req.Parent)
	if own.Dir != req.Dir {
		return nil
	}
	s := objstore.Shortening{Kind: objstore.RetentionTrashRemoval, Dir: own.Dir, Name: own.Path, From: own.Seconds, To: above.Seconds}
	if i := slices.IndexFunc(cm.Shortenings, shorteningOf(above.Dir, objstore.RetentionTrash, objstore.RetentionTrashRemoval)); i >= 0 {
		s.To = cm.Shortenings[i].To // it may be about to apply
	}
	cancelShortenings(cm, req.Dir, objstore.RetentionTrash)
	if requestRetention(cm, s, req.Defer) == s.To {
		deleteTrashRule(cm, req.Dir)
	}
	return nil
}

func deleteTrashRule(cm *objstore.Map, dir objstore.Ino) {
	cm.TrashHistory.EndRetention(dir, cm.Trash.Nearest(dir).Retention(), time.Now())
	cm.Trash = slices.DeleteFunc(cm.Trash, func(r objstore.TrashRule) bool { return r.Dir == dir })
}
