//go:build scale

package disks

import (
	"testing"

	"pillarbox/test/harness"
)

func benchStart(t *testing.T, messages int) {
	_, sequential := sequentialRates(t, hardDisk)
	node, d := coldNode(t, messages)
	row := func(name string, account int, start func()) {
		spent := measure(t, func() { start(); check(t, deliver(maildir(node.Mount, account), deliverySize)) }, d)
		database := mb(d.Used(".sst"))
		report("%s and first delivery: %.2f s, %.2f times a sequential read of the database (%.0f MB at %.0f MB/s) %v",
			name, spent.seconds, spent.seconds*sequential/database, database, sequential, spent)
	}
	row("start", 0, node.Restart)
	d.Evict()
	row("reload", mail{messages}.accounts()/2, func() { harness.Run(t, "reload", node.Mount) })
}
