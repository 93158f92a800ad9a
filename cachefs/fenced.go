package cachefs

// Fenced reports whether the handle fails every operation, because its file's locks or
// uncommitted writes were lost with a lease.
func (h *Handle) Fenced() bool { return h.fenced() != nil }
