package sim

import "time"

// In a run with polling, the hosts take turns as the writer of one account. The writer works in parallel and
// without a pause, while the others read ten times a second. The delegation then changes hands at each read.
const (
	pollingTurn    = 8 * time.Second
	pollingTime    = 600 * time.Millisecond // of each turn
	pollInterval   = 100 * time.Millisecond
	pollingWorkers = 2 // on each host

	firstPollingWorker = 100 // above the numbers of all other workers
)

// Dovecot's readers also take locks, and append to the log.
var (
	bulkMix = []operation{changeOp, changeOp, changeOp, deliverOp, appendOp}
	pollMix = []operation{listOp, listOp, readOp, readOp, appendOp}
)

func (h *host) startPolling(p *process) {
	for i := range pollingWorkers {
		w := h.sim.newWorker(p, firstPollingWorker+i)
		h.workers.Go(func() {
			for !p.killed() && !h.stopping.Load() {
				w.takeTurn(h.id)
			}
		})
	}
}

// takeTurn makes one operation, or waits for the next turn.
func (w *worker) takeTurn(host int) {
	elapsed := time.Since(w.sim.trace.start)
	turn, within := int(elapsed/pollingTurn), elapsed%pollingTurn
	a := w.model.accounts[turn%len(w.model.accounts)]
	switch {
	case within >= pollingTime:
		time.Sleep(min(pollingTurn-within, time.Second))
	case turn%w.sim.cfg.Hosts == host:
		select {
		case w.sim.activity <- activity{host, a, w.proc.delegated(a.volume())}:
		default:
		}
		_ = w.do(pick(w.rng, bulkMix...), a) // the model has judged the error
		time.Sleep(time.Millisecond + upTo(w.rng, 0, 5*time.Millisecond))
	default:
		_ = w.do(pick(w.rng, pollMix...), a) // likewise
		time.Sleep(pollInterval - time.Since(w.sim.trace.start)%pollInterval)
	}
}
