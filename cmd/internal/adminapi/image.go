package adminapi

import (
	"net/http"

	"pillarbox/objstore"
)

// ShareRange makes a file reference another file's chunks. It bypasses the kernel's page
// cache, so the target must be a new file that nothing has read.
var ShareRange = Route[objstore.Share, Result[None]]{endpoint{http.MethodPost, "/image/share"}, 0}
