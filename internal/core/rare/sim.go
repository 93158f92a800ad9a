//go:build sim

package rare

const enabled = true
