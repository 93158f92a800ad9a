// Package sim runs the cluster simulator, cmd/internal/sim, with one process for each seed.
package sim
