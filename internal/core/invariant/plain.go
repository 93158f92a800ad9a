//go:build !sim

package invariant

// Enabled turns on the costly checks. The build tag sim sets it.
const Enabled = false
