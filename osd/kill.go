package osd

// kill implements simhook.OSD.Kill.
func kill(o *OSD, drain func()) error {
	o.closeOnce.Do(func() {})
	if o.cancel != nil { // otherwise Open failed before it started a goroutine
		o.cancel(ErrClosed)
		failGroups(o)
	}
	drain()
	o.domains.Close()
	if o.cancel != nil {
		_ = o.run.Wait() // a killed process reports nothing
		failGroups(o)    // those that were added meanwhile
	}
	if !o.filesClosed {
		o.abandonDB = true
		_ = o.closeFiles() // the disk has stopped
	}
	if o.db == nil {
		return nil
	}
	return o.db.Crash()
}

// failGroups ends all groups of an OSD that closes.
func failGroups(o *OSD) {
	for _, g := range o.hosted() {
		g.mu.Lock()
		_ = g.fail(ErrClosed) // it returns the group's first failure
		g.mu.Unlock()
	}
}
