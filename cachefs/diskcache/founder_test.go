package diskcache

import "testing"

func TestRebuiltClusterStartsEmpty(t *testing.T) {
	b := newBench(t, Options{})
	for i, step := range []struct {
		founder string
		kept    bool
	}{{"first", true}, {"first", true}, {"rebuilt", false}, {"rebuilt", true}} {
		b.put(i, 1000)
		b.close()
		b.o.Founder = step.founder
		b.open()
		if kept := b.has(i, 1000); kept != step.kept {
			t.Errorf("step %d, cluster %q: chunk kept is %t", i, step.founder, kept)
		}
	}
}
