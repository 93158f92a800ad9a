package osd

// kill implements simhook.OSD.Kill.
func kill(o *OSD, drain func()) error {
	o.closeOnce.Do(func() {})
	if o.cancel != nil { // otherwise Open failed before it started a goroutine
		o.cancel(ErrClosed)
		o.replicas.Fail(ErrClosed)
	}
	drain()
	o.domains.Close()
	if o.cancel != nil {
		_ = o.run.Wait()           // a killed process reports nothing
		o.replicas.Fail(ErrClosed) // those that were added meanwhile
	}
	return o.eng.Crash()
}
