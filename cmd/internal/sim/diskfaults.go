package sim

import (
	"syscall"
	"time"

	"pillarbox/internal/disk"
	"pillarbox/internal/disk/faulty"
)

// diskReserve is osd.Options.Reserve, at its smallest default.
const diskReserve = 96 << 20

// diskFault applies a fault to the target's disk. If the OSD has failed when the disk works
// again, it is restarted, as an admin would do.
func (in *injection) diskFault(apply func(*faulty.Disk)) {
	n := in.node
	exclusive(&n.faulted, func() {
		apply(n.disk)
		in.last(n.name)
		n.healDisk()
		time.Sleep(time.Second)
		if err := n.osd().Stats().Failure; err != nil {
			in.trace.add(faultEvent, "%s is restarted, because it has failed: %v", n.name, err)
			n.kill(chance(in.rng, 0.5))
			n.restart(in.rng)
		}
	})
}

func (in *injection) slowDisk() {
	in.diskFault(func(d *faulty.Disk) {
		delay := upTo(in.rng, 200*time.Millisecond, 5*time.Second)
		in.begin("%s, up to %v per sync", in.node.name, delay)
		d.SetSyncDelay(delay)
	})
}

func (in *injection) fillDisk() {
	in.diskFault(func(d *faulty.Disk) {
		in.diskFilled.Store(true)
		if chance(in.rng, 0.3) { // full although statfs shows free space
			in.begin("%s, for writes to segments", in.node.name)
			d.Inject(faulty.Fault{Op: disk.Write, Area: faulty.Segments, Err: syscall.ENOSPC, Skip: in.rng.IntN(4)})
			return
		}
		free := pick[int64](in.rng, 0, 30<<20, diskReserve+100<<10)
		in.begin("%s, %d bytes free", in.node.name, free)
		in.must("fill the disk", d.SetFree(free))
	})
}

func (in *injection) failDisk() {
	in.diskFault(func(d *faulty.Disk) {
		f := faulty.Fault{
			Op: pick(in.rng, disk.Read, disk.Write, disk.Sync), Area: pick(in.rng, faulty.WAL, faulty.Segments),
			Err: syscall.EIO, Skip: in.rng.IntN(5), Count: pick(in.rng, 0, 1),
		}
		if chance(in.rng, 0.2) {
			f.Op, f.Area = disk.Commit, faulty.Any
		}
		in.node.damaged.Store(true)
		in.begin("%s, %+v", in.node.name, f)
		d.Inject(f)
	})
}

// damageBlock damages only one OSD in a run, so that every chunk keeps a good copy.
func (in *injection) damageBlock() {
	n := pick(stream(in.opt.Seed, "damage"), in.osds...)
	exclusive(&n.faulted, func() {
		n.damaged.Store(true)
		what, err := n.disk.Damage(faulty.Segments)
		in.must("damage the disk", err)
		if what != "" {
			in.begin("%s, %s", n.name, what)
		}
	})
}
