// Package mutable recognizes the files that a mail server rewrites and needs to open a folder,
// such as UID lists and indexes. They stay out of external pools, so that a provider outage
// affects only the messages there.
package mutable

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"pillarbox/internal/core/maildir"
)

// UnshippedAttr is set on the root directory while log shipping omits the bodies in OSD pools.
// Mutable files then follow their directory's pool, and small bodies are not spread, because a restore would lack them otherwise.
const UnshippedAttr = "pillarbox.ship.omits-bodies"

// importNames are the temporary names under which package mailimport writes the files that can be large.
var importNames = hashedNames(maildir.LargeMetadata)

// ImportPrefix begins every ImportName.
const ImportPrefix = ".pbimport-"

// ImportName returns the temporary name under which an import writes a file.
func ImportName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%x", ImportPrefix, sum[:8])
}

// IsImportName reports whether a name has the form of an ImportName.
func IsImportName(name string) bool {
	const digits = 16
	return len(name) == len(ImportPrefix)+digits && strings.HasPrefix(name, ImportPrefix)
}

func hashedNames(names []string) map[string]bool {
	hashed := map[string]bool{}
	for _, name := range names {
		hashed[ImportName(name)] = true
	}
	return hashed
}

// IsName reports whether a file with this name is mutable, or will be renamed to a mutable file.
// Files that hold messages never are, even in mdbox and mbox.
func IsName(name string) bool {
	const roles = maildir.Metadata | maildir.Sieve | maildir.Lock | maildir.SearchIndex | maildir.CourierTemporary
	if maildir.HasRole(name, roles) {
		return true
	}
	bare, hidden := strings.CutPrefix(name, ".") // rsync writes .NAME.RANDOM
	return hidden && (maildir.HasRole(bare, roles) || importNames[name])
}

type contextKey struct{}

// Mark marks the requests that store or read the data of a mutable file. A full OSD accepts a
// marked write into its reserve.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, contextKey{}, true) }

// IsMarked reports whether ctx comes from Mark.
func IsMarked(ctx context.Context) bool { return ctx.Value(contextKey{}) != nil }
