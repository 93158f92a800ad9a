package image

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// reportsFailed requires that health and 'image ls' name exactly these devices as failed.
func (h host) reportsFailed(want ...*device) {
	h.t.Helper()
	status, _ := exec.CommandContext(h.t.Context(), harness.Binary(h.t), "status", h.Mount).CombinedOutput() // the exit code follows health
	text := harness.Run(h.t, "image", "ls", h.path(""))
	var images []struct {
		Devices []string `json:"devices"`
		Failed  []string `json:"failed_devices"`
	}
	must(h.t, json.Unmarshal([]byte(harness.Run(h.t, "image", "ls", "--format", "json", h.path(""))), &images))
	var working, failed []string
	for _, i := range images {
		working, failed = append(working, i.Devices...), append(failed, i.Failed...)
	}
	right := len(failed) == len(want) && strings.Count(string(status), "IMAGE_FAILED") == len(want)
	for _, d := range want {
		right = right && slices.Contains(failed, d.path) && !slices.Contains(working, d.path) &&
			strings.Contains(text, d.path+"(failed)") && strings.Contains(string(status), d.path+" of image")
	}
	if !right {
		h.t.Fatalf("want %d failed devices; ls has %v:\n%s\n%s", len(want), failed, text, status)
	}
}

func TestUnmappedDeviceHasNotFailed(t *testing.T) {
	h := startHost(t, harness.Options{})
	h.create("a", "16MiB")
	d := h.attach("a", "--read-only")
	harness.Run(t, "reload", h.Mount)
	h.reportsFailed()
	run(t, "losetup", "--detach", d.path)
	h.reportsFailed()
}
