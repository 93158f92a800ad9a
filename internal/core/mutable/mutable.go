// Package mutable recognizes the files that a mail server rewrites and needs to open a folder,
// such as UID lists and indexes. They stay out of external pools, so that a provider outage
// affects only the messages there.
package mutable

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

// UnshippedAttr is set on the root directory while log shipping omits the bodies in OSD pools.
// Mutable files then follow their directory's pool, because a restore would lack them otherwise.
const UnshippedAttr = "pillarbox.ship.omits-bodies"

var (
	// prefixes also match lock files and temporary names.
	prefixes = []string{
		"dovecot.index", "dovecot.list.index", "dovecot.map.index", "dovecot.mailbox.log", "dovecot.lda-dupes", "dovecot.sieve", "dovecot.svbin",
		"dovecot-uid", "dovecot-keywords", "dovecot-acl", "dovecot-attributes", "dovecot-virtual",
		"courierimap", "courierpop3", "maildirsize",
		"cyrus.index", "cyrus.cache", "cyrus.header", "cyrus.annotations",
	}

	// importNames are the temporary names under which package mailimport writes the files that can be large.
	importNames = hashedNames(slices.Concat(maildir.XapianTables, []string{
		maildir.UIDListFile, "dovecot.index", "dovecot.index.cache", "dovecot.index.log", "dovecot.index.log.2", "dovecot.index.thread",
		"dovecot.list.index", "dovecot.list.index.log", "dovecot.map.index", "dovecot.map.index.log", "dovecot.map.index.log.2",
		"courierimapuiddb", "courierpop3dsizelist",
	}))
)

// ImportPrefix begins every ImportName.
const ImportPrefix = ".pbimport-"

// ImportName returns the temporary name under which an import writes a file.
func ImportName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%x", ImportPrefix, sum[:8])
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
	if name != "" && '0' <= name[0] && name[0] <= '9' { // Courier names its temporary files like messages
		return strings.Contains(name, "_imapuid") || strings.Contains(name, "_pop3.")
	}
	bare := strings.TrimPrefix(name, ".")
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(bare, p) }) ||
		bare == "subscriptions" || name == ":list" || strings.HasSuffix(name, ".sieve") || strings.HasSuffix(name, ".svbin") ||
		maildir.IsLockName(name) || maildir.IsSearchIndex(name) || importNames[name]
}

type contextKey struct{}

// Mark marks the requests that store the data of a mutable file.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, contextKey{}, true) }

// IsMarked reports whether ctx comes from Mark.
func IsMarked(ctx context.Context) bool { return ctx.Value(contextKey{}) != nil }
