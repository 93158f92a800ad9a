package failure

import "time"

// maxReleaseTime limits the back-off, because two servers keep single copies meanwhile.
const maxReleaseTime = 5 * time.Minute

// linkFailures has the latest failure of each host's links.
type linkFailures map[string]linkFailure

type linkFailure struct {
	seen    time.Time
	backoff time.Duration // doubles if a link fails within maxRecovery of being trusted again
}

func (l linkFailures) note(host string, now time.Time) {
	f := l[host]
	switch worked := now.Sub(f.seen); {
	case worked > f.backoff+maxRecovery:
		f.backoff = releaseTime
	case worked >= f.backoff:
		f.backoff = min(2*f.backoff, maxReleaseTime)
	}
	l[host] = linkFailure{now, f.backoff}
}

// distrusts reports whether a link of a host has failed, and has not worked for long enough since.
func (l linkFailures) distrusts(host string, now time.Time) bool {
	return now.Sub(l[host].seen) < l[host].backoff
}

// observeLinks notes both ends of each failed link between running hosts.
func (a *arbiter) observeLinks() {
	if a.links == nil {
		a.links = linkFailures{}
	}
	failed := map[[2]string]bool{} // true if the report needs no confirmation from the other end
	for s := range a.since {
		if s.kind == cannotReach && !a.expected(s) {
			ends := [2]string{a.cm.OSD(s.osd).Host, a.cm.OSD(s.peer).Host}
			failed[ends] = failed[ends] || a.lasted(s, oneWayLinkTime)
		}
	}
	for ends, certain := range failed {
		if _, mutual := failed[[2]string{ends[1], ends[0]}]; mutual || certain {
			a.links.note(ends[0], a.now)
			a.links.note(ends[1], a.now)
		}
	}
}

// expected reports whether a link has failed briefly, and one end is known to be unreliable.
// Blaming the other end too would leave no better host to lead.
func (a *arbiter) expected(s symptom) bool {
	return (a.cm.OSD(s.osd).Slow || a.cm.OSD(s.peer).Slow) && !a.lasted(s, oneWayLinkTime) && !a.cm.TwoServers()
}

// partlyReachable returns the OSDs that should not lead, because the mounts at the other end of a
// failed link cannot reach them. Two servers have no third one to lead, and use a hold instead.
func (a *arbiter) partlyReachable() map[int]bool {
	if a.cm.TwoServers() {
		return nil
	}
	osds := map[int]bool{}
	for _, o := range a.cm.OSDs {
		osds[o.ID] = a.links.distrusts(o.Host, a.now)
	}
	return osds
}
