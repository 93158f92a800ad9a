package harness

import "testing"

func TestLogsProblem(t *testing.T) {
	const quiet = "level=INFO msg=serving\nlevel=WARN msg=\"etcd: slow fdatasync\" took=2s\nlevel=WARN msg=\"etcd: apply request took too long\"\n"
	for planted, want := range map[string]bool{
		"":                                  false,
		`level=WARN msg="scrub incomplete"`: true,
		`level=WARN msg="etcd: database is full"`: true,
		`level=ERROR msg="etcd: slow fdatasync"`:  true,
	} {
		for _, log := range []string{quiet + planted, planted + "\n" + quiet} {
			if got := LogsProblem(log); got != want {
				t.Errorf("got %v for:\n%s", got, log)
			}
		}
	}
}
