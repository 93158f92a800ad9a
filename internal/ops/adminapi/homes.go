package adminapi

import (
	"context"
	"net/http"
	"path/filepath"
	"time"
)

// StrayHomes makes a mount search for the homes that are not accounts. It returns their paths in the store.
var StrayHomes = Route[None, Result[[]string]]{endpoint{http.MethodGet, "/homes/stray", readOnly}, 5 * time.Minute}

// StrayHomesAt returns the result of StrayHomes as paths below a mount point.
func StrayHomesAt(ctx context.Context, point string) ([]string, error) {
	homes, err := Unpack(StrayHomes.Call(ctx, Mount(point), None{}))
	for i, home := range homes {
		homes[i] = filepath.Join(point, home)
	}
	return homes, err
}
