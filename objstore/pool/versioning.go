package pool

import "sync/atomic"

// AllowVersioning is the setting that accepts a provider that keeps old versions.
const AllowVersioning = "allow_versioning"

// AllowVersioningSetting is marked Secret to keep it out of the cluster map, where
// older daemons would reject it as unknown.
func AllowVersioningSetting() Setting { return Setting{Secret: true, Check: OneOf("true", "false")} }

// Versioning lets a driver that embeds it detect that the provider keeps deleted objects.
type Versioning struct {
	Allowed bool // see AllowVersioning
	seen    atomic.Bool
}

// Uploaded records the version ID in the response to an upload, or "" if it had none.
func (v *Versioning) Uploaded(id string) { v.seen.Store(id != "" && id != "null") }

// Versioned reports whether the last upload created a version although that is not Allowed.
func (v *Versioning) Versioned() bool { return v.seen.Load() && !v.Allowed }

// Versioned returns Versioning.Versioned of a driver, or false if it cannot detect versions.
func Versioned(driver Store) bool {
	v, ok := driver.(interface{ Versioned() bool })
	return ok && v.Versioned()
}
