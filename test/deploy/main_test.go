// Package deploy tests the ways to deploy a cluster: `make run-cluster`, the
// Ansible playbooks and the Puppet module.
package deploy

import (
	"os"
	"testing"

	"pillarbox/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
