package main

import (
	"os"
	"strings"

	"pillarbox/internal/core/tuning"
)

// The writes of a block image pass through the mount's worker and the OSDs.
func init() {
	if isWorker(os.Args) || isOSDDaemon(os.Args) {
		tuning.BecomeIOFlusher()
	}
}

// isOSDDaemon reports whether a command line runs "osd" without a subcommand.
func isOSDDaemon(args []string) bool {
	return len(args) > 2 && args[1] == "osd" && strings.HasPrefix(args[2], "-")
}
