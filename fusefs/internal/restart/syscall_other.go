//go:build !amd64 && !arm64

package restart

var olderRenames, olderRestartables, olderCreations []int
