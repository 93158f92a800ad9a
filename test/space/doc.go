// Package space measures the disk space that mail takes. Its tests check the limits
// that docs/reference/performance.md states, and `make bench-space` prints the figures.
package space
