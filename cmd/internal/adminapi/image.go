package adminapi

import (
	"net/http"
	"time"

	"pillarbox/objstore"
)

// ShareRange makes a file reference another file's chunks. It bypasses the kernel's page
// cache, so the target must be a new file that nothing has read.
var ShareRange = Route[objstore.Share, Result[None]]{endpoint{http.MethodPost, "/image/share"}, 0}

// ImageDevice is a loop device whose file is an image.
type ImageDevice struct {
	Device     string       `json:"device"`
	Attachment string       `json:"attachment"` // the device's diskseq, which changes when it is reused
	Path       string       `json:"path"`       // when it was mapped
	Inode      objstore.Ino `json:"inode"`
}

var (
	// TrackDevice makes a mount watch a device that has just been attached.
	TrackDevice = Route[ImageDevice, None]{endpoint{http.MethodPost, "/image/track"}, 5 * time.Second}
	// FailedDevices lists the tracked devices that fail every request.
	FailedDevices = Route[None, []ImageDevice]{endpoint{http.MethodGet, "/image/failed"}, 5 * time.Second}
)
