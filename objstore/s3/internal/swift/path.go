// Package swift holds the wire formats of the OpenStack Swift API: paths, tokens,
// TempURL signatures, manifests, listings and bulk deletes. It does no I/O on the
// store and makes no access decisions. Package objects does both.
package swift

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"
)

// AccountPrefix starts the path of every storage request. The user ID follows it.
const AccountPrefix = "/v1/AUTH_"

// Limits, which /info publishes.
const (
	MaxContainerName = 255
	MaxObjectName    = 1024
	MaxListing       = 10000
	MaxBulkDelete    = 10000
	MaxSegments      = 1000    // of a static large object
	MaxManifest      = 2 << 20 // bytes
)

// Path names a container, or an object if Object is not empty.
type Path struct{ Container, Object string }

func (p Path) String() string {
	if p.Object == "" {
		return "/" + p.Container
	}
	return "/" + p.Container + "/" + p.Object
}

// Escaped returns the path with percent-encoding.
func (p Path) Escaped() string { return (&url.URL{Path: p.String()}).EscapedPath() }

// ParsePath parses CONTAINER[/OBJECT], with an optional leading slash.
func ParsePath(s string) (p Path, _ error) {
	p.Container, p.Object, _ = strings.Cut(strings.TrimPrefix(s, "/"), "/")
	switch {
	case !utf8.ValidString(s) || strings.ContainsRune(s, 0):
		return Path{}, fmt.Errorf("the path %.100q is not UTF-8 or contains a NUL byte", s)
	case p.Container == "" || len(p.Container) > MaxContainerName:
		return Path{}, fmt.Errorf("the path %.100q needs a container name of 1 to %d bytes", s, MaxContainerName)
	case len(p.Object) > MaxObjectName:
		return Path{}, fmt.Errorf("the object name in %.100q has more than %d bytes", s, MaxObjectName)
	}
	return p, nil
}

// ParseEscapedPath is ParsePath for percent-encoded text.
func ParseEscapedPath(s string) (Path, error) {
	plain, err := url.PathUnescape(s)
	if err != nil {
		return Path{}, fmt.Errorf("the path %.100q is not correctly percent-encoded", s)
	}
	return ParsePath(plain)
}

// ParseRequestPath splits the decoded path of a storage request. The Path is zero
// for a request to the account.
func ParseRequestPath(s string) (user string, p Path, err error) {
	rest, ok := strings.CutPrefix(s, AccountPrefix)
	user, rest, _ = strings.Cut(rest, "/")
	switch {
	case !ok || user == "":
		return "", p, fmt.Errorf("the path must start with %sUSER", AccountPrefix)
	case rest != "":
		p, err = ParsePath("/" + rest)
	}
	return user, p, err
}

// containerName is wider than S3's rule for new buckets, because Swift clients
// create NAME_segments. S3 clients accept these names in path-style requests.
var containerName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,254}$`)

// ValidContainerName reports whether a new container may have this name.
func ValidContainerName(s string) bool { return containerName.MatchString(s) }
