// Package disks models hard disks below ext4, and holds the benchmark behind
// `make bench-disks`. docs/design/benchmarks.md has the method.
package disks
