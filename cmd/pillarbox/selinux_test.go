package main

import (
	"slices"
	"strings"
	"testing"
)

func TestContextOption(t *testing.T) {
	for value, want := range map[string]string{"u:r:t:s0": "u:r:t:s0", `"u:r:t:s0:c1,c2"`: "u:r:t:s0:c1,c2"} {
		list := "ro,context=" + value + ",noexec"
		o, err := parsed("-o", list)
		if err != nil || o.SELinuxContext != want || !o.ReadOnly || !o.NoExec || !slices.Contains(o.args(), list) {
			t.Errorf("%s: %+v, %v", list, o, err)
		}
		if err := checkOptionList(list); err != nil {
			t.Errorf("%s in the settings file: %v", list, err)
		}
	}
	for _, bad := range []string{"", `""`, `"`, "mail_spool_t", `"u:r:t`, `u:r:t"`, `"u:r:t"x`, "u:r:t:s0:c1,c2"} {
		if _, err := parsed("-o", "context="+bad); exitCode(err) != exitUsage {
			t.Errorf("context=%s: %v", bad, err)
		}
	}
}

// The kernel refuses an unknown context with or without SELinux, which shows that it got the option.
func TestContextReachesKernel(t *testing.T) {
	data, point := place(t)
	_, stderr := expect(t, exitMount, "mount", "--data", data, "-o", `s3=off,context="no_u:no_r:no_t:s0:c1,c2"`, point)
	if !strings.Contains(stderr, "c1,c2: invalid argument; check that SELinux is enabled") {
		t.Error(stderr)
	}
}

func FuzzSplitOptions(f *testing.F) {
	f.Add(`ro,context="a,b",,x`)
	f.Add(`data=/a"b,ro,`)
	f.Fuzz(func(t *testing.T, list string) {
		items := splitOptions(list)
		if strings.Join(items, ",") != list || !strings.Contains(list, `context="`) && !slices.Equal(items, strings.Split(list, ",")) {
			t.Errorf("%q: %q", list, items)
		}
	})
}
