// Package monitoring tests the metrics endpoint, the alert rules and the Grafana
// dashboard of deploy/monitoring with a real Prometheus.
package monitoring
