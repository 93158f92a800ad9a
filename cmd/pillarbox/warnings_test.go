package main

import (
	"strings"
	"testing"
)

func TestWarnsOfIgnoredOptions(t *testing.T) {
	data, point := place(t)
	for args, want := range map[string]string{
		"--conf DIR --s3 127.0.0.1:7480":                   "option s3 has no effect with --conf",
		"--conf DIR -o s3_region=eu":                       "option s3-region has no effect with --conf",
		"--conf DIR --volume-depth 1":                      "option volume-depth has no effect with --conf",
		"--conf DIR --cache-size 1GiB":                     "option cache-size has no effect without --cache-dir",
		"--data DIR -o cache_ahead=0":                      "option cache-ahead has no effect without --cache-dir",
		"--data DIR -o timeout=5s":                         "",
		"--data DIR --s3 off --s3-domain s3.example.org":   "option s3-domain has no effect with --s3 off",
		"--data DIR --volume-depth 1 --cache-memory 64MiB": "",
		"--conf DIR --s3 off --cache-dir /c -o timeout=5s": "",
	} {
		_, stderr := expect(t, exitOK, append(strings.Fields("mount -f "+strings.ReplaceAll(args, "DIR", data)), point)...)
		if !strings.Contains(stderr, want) || (want == "") != (stderr == "") {
			t.Errorf("mount %s printed %q, want %q", args, stderr, want)
		}
	}
}

func TestMountAnnouncesNewStore(t *testing.T) {
	data, point := place(t)
	for _, want := range []string{"pillarbox: created a new, empty store in " + data + "\n", ""} {
		_, stderr := expect(t, exitOK, "mount", "--data", data, "--s3", "off", point)
		expect(t, exitOK, "umount", point)
		if stderr != want {
			t.Errorf("mount printed %q, want %q", stderr, want)
		}
	}
}
