package locks

import "pillarbox/objstore"

// Probe asks whether another client holds Request.Ino as a lock file. The answer is Granted if
// none does. It comes when every client of the volume has responded or lost its lease.
const Probe = Unlock + 1

// ProbeEvent passes a Probe on to a client, which lists the inode in Ack.Busy if it holds the
// lock file.
func ProbeEvent(ino objstore.Ino) objstore.Event {
	return objstore.Event{Kind: objstore.Touched, Ino: ino, Type: objstore.ModeRegular, Name: "probe"}
}

// IsProbe reports whether e is a ProbeEvent.
func IsProbe(e objstore.Event) bool { return e == ProbeEvent(e.Ino) }
