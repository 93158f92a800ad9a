package tuning

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// A thread other than the main thread gets the timer slack.
func TestCalmSysmon(t *testing.T) {
	harness.NeedRoot(t)
	CalmSysmon()
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	var late []string
	for _, task := range tasks {
		slack, err := os.ReadFile("/proc/" + task.Name() + "/timerslack_ns")
		if err != nil {
			continue // it has ended
		}
		if strings.TrimSpace(string(slack)) == fmt.Sprint(int64(sysmonSlack)) {
			late = append(late, task.Name())
		}
	}
	if len(late) == 0 || slices.Contains(late, fmt.Sprint(os.Getpid())) {
		t.Errorf("threads that may be woken late: %v, of process %d", late, os.Getpid())
	}
}
