package lease

// Pin ties a change to the lease under which its data was written or its lock was held. A lease
// is identified by its generation in the volume. The zero Pin ties a change to none.
type Pin struct {
	generation uint64
	set        bool
}

// PinTo returns the Pin for a generation.
func PinTo(generation uint64) Pin { return Pin{generation, true} }

// Or returns p, or the Pin for the given generation if p is zero.
func (p Pin) Or(generation uint64) Pin {
	if p.set {
		return p
	}
	return PinTo(generation)
}

// Expired reports whether the pinned lease has ended, given the volume's current generation.
func (p Pin) Expired(current uint64) bool { return p.set && p.generation != current }
