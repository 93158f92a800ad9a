// Package scale is the benchmark behind `make bench-scale`. It compares the costs
// of a small and a large cluster. docs/performance.md has the method and the results.
package scale
