package s3

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"pillarbox/objstore"
)

// This file stores the metadata of Swift accounts and containers, which S3 lacks.

const (
	swiftAttr = "trusted.pillarbox.swift" // swiftMetadata, as JSON
	// accountsDir is a top-level volume with one directory for each account that has
	// metadata. Its name is not a valid bucket name.
	accountsDir = objstore.SwiftAccountsDir
)

// swiftMetadata is the metadata of an account or a container. It applies only while
// Owner and Dir match, so that neither a copy nor a later user with the same name
// inherits the TempURL keys.
type swiftMetadata struct {
	Owner    string            `json:"owner"` // User.identity
	Dir      objstore.Ino      `json:"dir"`
	Values   map[string][]byte `json:"values,omitempty"`   // by name in lower case
	Modified int64             `json:"modified,omitempty"` // Unix time
}

func isTempURLKey(name string) bool { return name == "temp-url-key" || name == "temp-url-key-2" }

func (m swiftMetadata) tempURLKeys() (keys []string) {
	for name, value := range m.Values {
		if isTempURLKey(name) {
			keys = append(keys, string(value))
		}
	}
	return keys
}

// setHeaders adds the metadata to a response. kind is "Account" or "Container".
func (m swiftMetadata) setHeaders(h http.Header, kind string, withKeys bool) {
	for name, value := range m.Values {
		if withKeys || !isTempURLKey(name) {
			h.Set("X-"+kind+"-Meta-"+name, string(value))
		}
	}
}

// metadataChanges are the values that a request sets. An empty value removes the item.
type metadataChanges map[string][]byte

func (s *swiftRequest) metadataChanges(kind string) metadataChanges {
	changes := metadataChanges{}
	for header, values := range s.r.Header {
		if name, ok := strings.CutPrefix(header, "X-"+kind+"-Meta-"); ok && name != "" {
			changes[strings.ToLower(name)] = []byte(strings.Join(values, ","))
		}
	}
	for header := range s.r.Header {
		if name, ok := strings.CutPrefix(header, "X-Remove-"+kind+"-Meta-"); ok && changes[strings.ToLower(name)] == nil {
			changes[strings.ToLower(name)] = nil
		}
	}
	return changes
}

func checkMetadataSize(values map[string][]byte) error {
	total := 0
	for name, value := range values {
		total += len(name) + len(value)
	}
	if total > maxMetadata {
		return fail("MetadataTooLarge")
	}
	return nil
}

func (g *store) readMetadata(ctx context.Context, dir objstore.Ino, owner *User) (swiftMetadata, error) {
	var m swiftMetadata
	_, err := readRecord(ctx, g.ns, dir, swiftAttr, &m)
	if err != nil || m.Owner != owner.identity() || m.Dir != dir {
		m = swiftMetadata{Owner: owner.identity(), Dir: dir}
	}
	return m, err
}

// changeMetadata merges changes under a lock, so that a concurrent request cannot
// bring back a revoked key.
func (g *store) changeMetadata(ctx context.Context, dir objstore.Ino, owner *User, changes metadataChanges) error {
	lock := &bucket{ns: g.ns, dir: dir, keyLocks: &g.keyLocks}
	return lock.exclusive(ctx, "", func(ctx context.Context) error {
		m, err := g.readMetadata(ctx, dir, owner)
		if err != nil {
			return err
		}
		if m.Values == nil {
			m.Values = map[string][]byte{}
		}
		m.Modified = time.Now().Unix()
		maps.Copy(m.Values, changes)
		maps.DeleteFunc(m.Values, func(_ string, value []byte) bool { return len(value) == 0 })
		if err := checkMetadataSize(m.Values); err != nil {
			return err
		}
		return commitRecord(ctx, g.ns, dir, swiftAttr, &m)
	})
}

func accountDirName(u *User) string { return "AUTH_" + u.ID }

func (g *store) accountMetadata(ctx context.Context, u *User) (swiftMetadata, error) {
	p, _, err := walk(ctx, g.ns, topDir, []string{accountsDir, accountDirName(u)})
	if err != nil || !p.exists() {
		return swiftMetadata{}, err
	}
	return g.readMetadata(ctx, p.attr.Ino, u)
}

func (s *swiftRequest) postAccount() error {
	changes := s.metadataChanges("Account")
	if len(changes) == 0 {
		return s.done(http.StatusNoContent)
	}
	top, err := s.store.ns.Lookup(s.ctx, topDir, accountsDir)
	if errors.Is(err, objstore.NotFound) {
		top, err = s.store.ns.MakeAccount(s.ctx, objstore.Create{Parent: topDir, Name: accountsDir, Mode: objstore.ModeDir | 0o700})
		if errors.Is(err, objstore.Exist) {
			top, err = s.store.ns.Lookup(s.ctx, topDir, accountsDir)
		}
	}
	if err != nil {
		return fmt.Errorf("create /%s: %w", accountsDir, err)
	}
	dir, ok, err := makePath(s.ctx, s.store.ns, top.Ino, []string{accountDirName(s.user)}, false)
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("store Swift metadata: /%s/%s is not a directory", accountsDir, accountDirName(s.user))
	}
	if err := s.store.changeMetadata(s.ctx, dir, s.user, changes); err != nil {
		return err
	}
	return s.done(http.StatusNoContent)
}
