// Package scale holds the benchmarks behind `make bench-scale` and `make bench-monitors`. They
// measure how costs grow with the mail and with the OSDs. docs/reference/performance.md has the results.
package scale
