package client

import "pillarbox/objstore"

// InterruptionWatcher is a Watcher that needs every event, even when it caches nothing.
type InterruptionWatcher interface {
	// Interrupted reports that events of the selected volumes may be lost. The Watcher must
	// read from a volume to be sure of its later events.
	Interrupted(in func(objstore.VolumeID) bool)
}
