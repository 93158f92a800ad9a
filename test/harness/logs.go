package harness

import (
	"regexp"
	"strings"
)

var (
	problemLine = regexp.MustCompile(`level=(WARN|ERROR)`)
	// etcdLatency matches etcd's timings of single operations, which depend on the machine's load.
	etcdLatency = regexp.MustCompile(`level=WARN msg="etcd: (apply request took too long|slow fdatasync)"`)
)

// LogsProblem reports whether a daemon's log has an error, or a warning other than one of etcd's latency.
func LogsProblem(log string) bool {
	for line := range strings.Lines(log) {
		if problemLine.MatchString(line) && !etcdLatency.MatchString(line) {
			return true
		}
	}
	return false
}
