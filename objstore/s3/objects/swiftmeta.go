package objects

import (
	"context"
	"maps"
	"net/http"
	"time"

	"pillarbox/objstore"
)

// This file stores the metadata of Swift accounts and containers, which S3 lacks.

const (
	swiftAttr = objstore.SwiftAttr // SwiftMetadata, as JSON
	// AccountsDir is a top-level volume with one directory for each account that has
	// metadata. Its name is not a valid bucket name.
	AccountsDir = objstore.SwiftAccountsDir
)

// SwiftMetadata is the metadata of an account or a container. It applies only while
// Owner and Dir match, so that neither a copy nor a later user with the same name
// inherits the TempURL keys.
type SwiftMetadata struct {
	Owner     string            `json:"owner"` // User.Identity
	Dir       objstore.Ino      `json:"dir"`
	Values    map[string][]byte `json:"values,omitempty"`    // by name in lower case
	Encrypted map[string][]byte `json:"encrypted,omitempty"` // the TempURL keys
	Modified  int64             `json:"modified,omitempty"`  // Unix time
}

func IsTempURLKey(name string) bool { return name == "temp-url-key" || name == "temp-url-key-2" }

func (m SwiftMetadata) TempURLKeys() (keys []string) {
	for name, value := range m.Values {
		if IsTempURLKey(name) {
			keys = append(keys, string(value))
		}
	}
	return keys
}

// SetHeaders adds the metadata to a response. kind is "Account" or "Container".
func (m SwiftMetadata) SetHeaders(h http.Header, kind string, withKeys bool) {
	for name, value := range m.Values {
		if withKeys || !IsTempURLKey(name) {
			h.Set("X-"+kind+"-Meta-"+name, string(value))
		}
	}
}

// MetadataChanges are the values that a request sets. An empty value removes the item.
type MetadataChanges map[string][]byte

func CheckMetadataSize(values map[string][]byte) error {
	total := 0
	for name, value := range values {
		total += len(name) + len(value)
	}
	if total > MaxMetadata {
		return Fail("MetadataTooLarge")
	}
	return nil
}

func (g *Store) ReadMetadata(ctx context.Context, dir objstore.Ino, owner *User) (SwiftMetadata, error) {
	var m SwiftMetadata
	_, err := ReadRecord(ctx, g.NS, dir, swiftAttr, &m)
	if err != nil || m.Owner != owner.Identity() || m.Dir != dir {
		m = SwiftMetadata{Owner: owner.Identity(), Dir: dir}
	}
	if m.Values == nil {
		m.Values = map[string][]byte{}
	}
	if err == nil {
		err = g.decryptKeys(ctx, &m, owner)
	}
	return m, err
}

// ChangeMetadata merges changes under a lock, so that a concurrent request cannot
// bring back a revoked key.
func (g *Store) ChangeMetadata(ctx context.Context, dir objstore.Ino, owner *User, changes MetadataChanges) error {
	lock := &Bucket{NS: g.NS, Dir: dir}
	return lock.exclusive(ctx, "", func(ctx context.Context) error {
		m, err := g.ReadMetadata(ctx, dir, owner)
		if err != nil {
			return err
		}
		m.Modified = time.Now().Unix()
		maps.Copy(m.Values, changes)
		maps.DeleteFunc(m.Values, func(_ string, value []byte) bool { return len(value) == 0 })
		if err := CheckMetadataSize(m.Values); err != nil {
			return err
		}
		if err := g.encryptKeys(ctx, &m, owner); err != nil {
			return err
		}
		return commitRecord(ctx, g.NS, dir, swiftAttr, &m)
	})
}

func AccountDirName(u *User) string { return "AUTH_" + u.ID }

func (g *Store) AccountMetadata(ctx context.Context, u *User) (SwiftMetadata, error) {
	p, _, err := walk(ctx, g.NS, TopDir, []string{AccountsDir, AccountDirName(u)})
	if err != nil || !p.exists() {
		return SwiftMetadata{}, err
	}
	return g.ReadMetadata(ctx, p.Attr.Ino, u)
}
