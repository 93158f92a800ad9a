package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pillarbox/internal/core/moncmd"
	"pillarbox/internal/core/simpool"
	"pillarbox/internal/daemon"
	"pillarbox/internal/sim/simnet"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/dirpool"
	"pillarbox/objstore/pool/poolconf"
)

const shipperName = "client.ship"

// startShipping ships the log to a directory. During the faults, the shipper restarts once and is cut off
// once. Finish requires that a restored account has everything that was durable before the call.
func (s *simulation) startShipping() (finish func()) {
	if !s.cfg.Shipped {
		return func() {}
	}
	simpool.Types = map[string]pool.Type{"dir": {
		Settings: map[string]pool.Setting{"prefix": {}},
		Open: func(_ context.Context, settings map[string]string) (pool.Store, error) {
			return dirpool.New(s.mkdir("bucket", settings["prefix"])), nil
		},
	}}
	const settings = `{"type": "dir"}`
	file, r := s.path("cloud.json"), stream(s.opt.Seed, shipperName)
	s.must("write the pool file", os.WriteFile(file, []byte(settings), 0o600))
	s.must(command(s, moncmd.PoolCreate, moncmd.NewPool{Name: "cloud", External: settings}))
	s.must(command(s, moncmd.SetFlag, moncmd.Flag{Name: objstore.FlagShipped}))
	opt := daemon.ShipperOptions{
		Conf: s.enroll(pki.Client, shipperName), Dir: s.path("shipper"), KeyFile: s.keyFile(), Pools: poolconf.Files{"cloud": file},
		Log: s.trace.logger(shipperName), NoSocket: true,
	}
	ctx, stop := context.WithCancel(s.ctx)
	first, restart := context.WithCancel(ctx)
	time.AfterFunc(upTo(r, faultTime), restart)
	time.AfterFunc(upTo(r, faultTime), func() {
		time.AfterFunc(10*time.Second, s.net.Inject(simnet.Fault{To: shipperName, Delay: 10 * time.Second}))
	})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for run := first; ctx.Err() == nil; run = ctx { // as its service does
			s.trace.add(faultEvent, "the shipper has ended: error %v", daemon.RunShipper(run, opt))
			time.Sleep(time.Second)
		}
	}()
	return func() {
		a := pick(r, s.model.accounts...)
		expected := s.model.expect(a)
		s.awaitShipped(time.Now())
		stop()
		<-ended
		to := s.restoreAccount(file, a.name)
		s.must("read the shipped files", errors.Join(s.checkRestored(expected, to), os.RemoveAll(to)))
		s.must(command(s, moncmd.UnsetFlag, moncmd.Flag{Name: objstore.FlagShipped}))
		s.trace.count("restores of shipped data")
	}
}

func (s *simulation) awaitShipped(t time.Time) {
	s.await("ship the log", time.Second, func() error {
		st, err := s.monitor.Status(s.ctx)
		if err == nil && (!st.Shipping.AsOf.After(t.Add(time.Second)) || st.Uncovered == nil || *st.Uncovered > 0) {
			err = fmt.Errorf("%+v; health: %v", *st.Shipping, st.Checks)
		}
		return err
	})
}
