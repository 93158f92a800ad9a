package sim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// startJobs starts the background work of a mount.
func (p *process) startJobs(st *stack.Stack) (stop func()) {
	stops := []func(){st.StartTiering(p.ctx)}
	if p.sim.cfg.EncryptAfter > 0 {
		stops = append(stops, st.StartKeyChecks(p.ctx), st.StartEncrypting(p.ctx))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// onFirstHost runs an admin's command in that host's mount, which a fault may replace at any time.
func (s *simulation) onFirstHost(fn func(context.Context, *stack.Stack) error) error {
	p := s.hosts[0].proc.Load()
	return p.call(func(ctx context.Context, _ *cachefs.FS) error { return fn(ctx, p.stack.Load()) })
}

// startConversion turns encryption on while the hosts work. Finish waits for the end of the conversion.
func (s *simulation) startConversion() (finish func()) {
	if s.cfg.EncryptAfter == 0 {
		return func() {}
	}
	var admin sync.WaitGroup
	admin.Go(func() {
		time.Sleep(s.cfg.EncryptAfter)
		s.trace.add(faultEvent, "turn encryption on")
		s.await("turn encryption on", time.Second, func() error {
			return s.onFirstHost(func(ctx context.Context, st *stack.Stack) error {
				return errors.Join(st.Store.Encrypt(ctx), assignKeys(ctx, st, false))
			})
		})
	})
	return func() {
		admin.Wait()
		s.await("finish the conversion", time.Second, func() error {
			return s.onFirstHost(func(ctx context.Context, st *stack.Stack) error { return assignKeys(ctx, st, true) })
		})
		s.await("look for unencrypted mail", time.Second, func() error { return s.eachVolume(s.checkEncrypted) })
		s.trace.count("completed conversions")
	}
}

// assignKeys fails until each account has a key or, with all, until nothing remains.
func assignKeys(ctx context.Context, st *stack.Stack, all bool) error {
	left, err := st.AssignKeys(ctx, objstore.KeyAssignment{Retry: all})
	if err == nil && (left.Keyless > 0 || all && left.Accounts() > 0) {
		err = fmt.Errorf("unencrypted accounts remain: %+v", left)
	}
	return err
}

// checkEncrypted ends the run if a volume counts as converted, and has an unencrypted extent.
func (s *simulation) checkEncrypted(v volume.View, vol objstore.VolumeID) error {
	state, err := volume.EncryptionOf(v, vol)
	if err != nil {
		return err
	}
	if state == objstore.Converting { // a write was under way when it got its key
		return fmt.Errorf("volume %d is still being converted", vol)
	}
	_, _, err = volume.SelectPlaintext(v, objstore.MakeIno(vol, 0), math.MaxInt, func(f objstore.ColdFile) bool {
		s.fail("", "inode %v is unencrypted after the conversion", f.Ino)
		return false
	})
	return err
}
