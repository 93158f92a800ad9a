package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"os/exec"
	"time"

	"pillarbox/fusefs"
	"pillarbox/fusefs/caller"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/objstore/fault"
)

// drainTimeout is how long open writers may continue when the mount stops.
const drainTimeout = 5 * time.Second

// Stop ends the process that serves a mount point and waits for its flush. It
// also removes a dead mount.
func Stop(point string, timeout time.Duration) error {
	e, err := mountpoint.At(point)
	if err != nil {
		return err
	}
	dir, ours := e.Dir()
	if !ours {
		return fault.MountInUse.Errorf("%s is not a Pillarbox mount point", point)
	}
	if mountpoint.IsDead(point) {
		endDeadSessions(point, slog.Default())
		if err := mountpoint.Detach(point); err != nil {
			return fmt.Errorf("unmount the dead mount %s: %w", point, err)
		}
		return nil
	}
	pid, err := datadir.Holder(dir)
	if err != nil {
		return err
	}
	if pid == 0 {
		return fmt.Errorf("unmount %s: no process holds its data directory %s", point, dir)
	}
	if err := datadir.StopHolder(dir, pid, timeout); err != nil {
		return fmt.Errorf("unmount %s: %w", point, err)
	}
	e, err = mountpoint.At(point)
	if _, remains := e.Dir(); remains {
		return fmt.Errorf("unmount %s: process %d ended, but the mount is still there", point, pid)
	}
	return err
}

// shutdown unmounts, flushes and closes the store.
func (m *mount) shutdown() error {
	m.unmount()
	err := m.Close()
	if err == nil {
		m.log.Info("flushed and closed", "mountpoint", m.opt.Point)
	}
	return err
}

// unmount drains and ends the mount. Files that are still open are flushed. Their
// next call fails, as does any call through a bind mount.
func (m *mount) unmount() {
	point := m.opt.Point
	open := m.fuse.Drain(drainTimeout)
	dev, err := fusefs.Device(point) // sends no request to the store, which may be unreachable
	if m.fuse.Connection().Ended() { // another mount may have the path and the device number by now
		m.fuse.Wait()
		return
	}
	if err != nil || dev != m.fuse.Connection().Dev {
		m.log.Warn("the mount was detached while files were open; disconnecting the programs that use them", "mountpoint", point)
	} else {
		if open > 0 {
			m.log.Warn("the mount is busy: flushing it and disconnecting the programs that have files open", "mountpoint", point, "files", open)
			if err := syncMount(point); err != nil {
				m.log.Warn("flushing memory maps of open files", "err", err)
			}
		}
		err := m.fuse.Disconnect()
		if err == nil {
			return
		}
		m.log.Error("cannot unmount; unmounting lazily", "mountpoint", point, "err", err)
		if err := m.fuse.UnmountLazily(); err != nil {
			m.log.Error("cannot unmount lazily; the next start will remove the dead mount", "err", err)
		}
	}
	if err := mountpoint.Abort(m.fuse.Connection()); err != nil {
		m.log.Warn("cannot disconnect the programs that have files open; waiting for them", "err", err)
	}
	m.fuse.Wait()
}

// syncMount makes the kernel write back dirty memory maps. It uses a child
// process, because a process that is killed while it waits for its own response never exits.
func syncMount(point string) error {
	if out, err := exec.Command("sync", "-f", point).CombinedOutput(); err != nil {
		return fmt.Errorf("sync: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// endDeadSessions makes the users of a dead mount reconnect. It precedes the removal of that mount.
func endDeadSessions(point string, log *slog.Logger) {
	if ended, err := caller.EndSessions(point); err != nil {
		log.Warn("cannot end the sessions that use the dead mount; restart Dovecot", "mountpoint", point, "err", err)
	} else if ended > 0 {
		log.Info("ended the Dovecot sessions that used the dead mount", "mountpoint", point, "sessions", ended)
	}
}
