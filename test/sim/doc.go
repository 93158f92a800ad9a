// Package sim runs the cluster simulator, internal/sim, with one process for each seed.
package sim
