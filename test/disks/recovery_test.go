//go:build scale

package disks

import "testing"

func benchRecovery(t *testing.T, messages int) {
	_, replicate := prepareRecovery(t, messages)
	replicate()
}

func benchRecoveryWithMail(t *testing.T, messages int) {
	c, replicate := prepareRecovery(t, messages)
	l := lightLoad(t, c.mount().Mount)
	reportSlowdown(l.alone(t), l.during(t, replicate))
}

// prepareRecovery starts one cold OSD, and returns a function that copies it to an empty
// one and reports. The kept cluster would be easier, because recovery has ordered two of its disks.
func prepareRecovery(t *testing.T, messages int) (*cluster, func()) {
	_, sequential := sequentialRates(t, hardDisk)
	source, target := Clone(t, imageIn(nodeDir(messages), 0)), New(t)
	stored := source.Used(".seg")
	c := convert(t, t.TempDir(), source.Dir)
	restartCold(c, source)
	target.SetTiming(hardDisk)
	return c, func() {
		c.setReplicas(2)
		var o outcome
		received := measure(t, func() { o = measureJob(t, func() { c.addOSD(target.Dir) }, c.clean, source) }, target)
		share := min(1, float64(target.Used(".seg"))/float64(stored))
		report("%s; source busy for %.1f s %v; target busy for %.1f s %v",
			o.progress(mail{messages}, share, sequential), o.diskSeconds(), o.cost, received.diskSeconds(), received)
	}
}
