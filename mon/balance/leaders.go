package balance

import "math"

// leaderSlack is the fraction by which an OSD's leader count may differ from its share.
const leaderSlack = 0.20

// evenLeaders passes the leadership of metadata groups to other members, which moves no data.
func (l *layout) evenLeaders() {
	leads := map[*device]float64{}
	for pg := range uint32(l.pool.PGs) {
		leads[l.byID[l.leader(pg)]]++
	}
	fair := func(d *device) float64 { return d.share * float64(l.pool.PGs) }
	excess := func(d *device) float64 { return leads[d] - fair(d) }
	slack := func(d *device) float64 { return max(1, leaderSlack*fair(d)) }
	for range int(math.Ceil(stepShare * float64(l.pool.PGs))) {
		var from, to *device
		var group uint32
		widest := 1.01 // a gap of one leader cannot be narrowed
		for pg := range uint32(l.pool.PGs) {
			leader := l.byID[l.leader(pg)]
			if leader == nil || l.touched[pg] {
				continue
			}
			for _, id := range l.sets[pg] {
				d := l.byID[id]
				gap := excess(leader) - excess(d)
				// The groups of a full leader reject new data.
				if gap > widest && d.receives && (excess(leader) > slack(leader) || -excess(d) > slack(d)) {
					from, to, group, widest = leader, d, pg, gap
				}
			}
		}
		if to == nil {
			return
		}
		l.prefer(group, to.id)
		l.touched[group] = true
		leads[from]--
		leads[to]++
		l.step.Leaders++
	}
}
