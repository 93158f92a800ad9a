package posix

import (
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// clusterConf makes newPlace mount a cluster with these credentials.
var clusterConf string

// TestOnCluster repeats the cases on mounts of one three-OSD cluster.
func TestOnCluster(t *testing.T) {
	onCluster(t,
		TestPosixtest, TestLink, TestLinkAcrossAccounts, TestFcntlLocks, TestOFDLocks, TestFlock,
		TestUnlinkedButOpen, TestRemovedButHeld, TestTmpfile, TestOpen, TestSync, TestSplice,
		TestAccess, TestDirectoryRights, TestOwnership, TestSetID, TestRun,
		TestReaddir, TestReaddirEnds, TestRename, TestNames, TestSymlinks,
		TestSparse, TestCopyFileRange, TestMmap, TestDirect,
		TestDirectoryTimes, TestFileTimes, TestNewTimes, TestUtimensat, TestXattr,
	)
}

func TestOnClusterLong(t *testing.T) {
	harness.Long(t)
	onCluster(t, TestTruncate, TestFallocate, TestRenameMatrix, TestAppend, TestOneWins, TestOneTakes)
}

func onCluster(t *testing.T, tests ...func(*testing.T)) {
	if plain {
		t.Skip("a plain filesystem has no cluster")
	}
	clusterConf = filepath.Join(t.TempDir(), "conf")
	defer func() { clusterConf = "" }()
	harness.StartCluster(t).Join("mx1", clusterConf)
	for _, test := range tests {
		_, name, _ := strings.Cut(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name(), ".Test")
		t.Run(name, test)
	}
}
