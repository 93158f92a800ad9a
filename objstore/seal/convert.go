package seal

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
)

// Encrypts reports whether the accounts in a directory should have a key. For a directory
// that no longer exists, the rule of the store's root decides.
func (s *Store) Encrypts(ctx context.Context, dir objstore.Ino) (bool, error) {
	root := objstore.VolumeRoot(objstore.RootVolume)
	if dir == 0 || dir.Volume() != objstore.RootVolume {
		dir = root
	}
	on, err := s.policy(ctx, dir)
	if objstore.Gone(err) {
		return s.policy(ctx, root)
	}
	return on, err
}

// Keyring gives keys to existing volumes.
type Keyring struct {
	store  *Store
	master *MasterKey
}

// Keyring returns a Keyring with the active master key. NoKey.
func (s *Store) Keyring(ctx context.Context) (Keyring, error) {
	keys, err := s.ownKeys(ctx)
	if err != nil {
		return Keyring{}, err
	}
	return Keyring{s, keys.Newest()}, nil
}

// Master returns the ID of the master key.
func (k Keyring) Master() string { return k.master.String() }

// Assign gives a key to a volume that has none. When it returns, every host with a lease encrypts new bodies.
func (k Keyring) Assign(ctx context.Context, vol objstore.VolumeID) error {
	c, err := k.newKey(vol)
	if err == nil {
		_, err = k.store.Base.Apply(ctx, c, objstore.Committed)
	}
	k.store.forgetOne(vol)
	if err != nil && !errors.Is(err, objstore.Exist) {
		return fmt.Errorf("give volume %d a key: %w", vol, err)
	}
	return nil
}

// EncryptBody returns the replacement for an unencrypted Inline or Resident extent with the given bytes.
func (s *Store) EncryptBody(ctx context.Context, key VolumeKey, ids ChunkNamer, ino objstore.Ino, from objstore.Extent, data []byte) (objstore.EncryptedBody, error) {
	to, err := s.sealResident(ctx, key.vol.key, ids, ino, objstore.Extent{Off: from.Off, Len: from.Len, Data: data})
	return objstore.EncryptedBody{Ino: ino, From: from, To: to}, err
}

// OnMove sets a function that is called after this Store has moved an account or a domain, which may
// then be under another rule. It must not block. Call OnMove before the first change.
func (s *Store) OnMove(fn func()) { s.moved = fn }

func (s *Store) noteMove(c objstore.Change, r objstore.Result) {
	rename, ok := c.(objstore.Rename)
	if !ok || s.moved == nil {
		return
	}
	if changesDomain(rename) && !r.Attr.IsRegular() {
		s.moved()
	}
}

func changesDomain(c objstore.Rename) bool {
	return c.Volume() == objstore.RootVolume && c.OldParent != c.NewParent
}

// checkMove keeps a host without keys from moving accounts under an encryption rule, as it cannot
// create one there. It could not give them a key, and no other host would notice them at once.
func (s *Store) checkMove(ctx context.Context, c objstore.Rename) error {
	if s.HasKeys() || !changesDomain(c) {
		return nil
	}
	if encrypts, err := s.Encrypts(ctx, c.NewParent); err != nil || !encrypts {
		return err
	}
	if encrypted, err := s.Encrypts(ctx, c.OldParent); err != nil || encrypted {
		return err
	}
	if a, err := s.Lookup(ctx, c.OldParent, c.OldName); err != nil || !a.IsDir() {
		return err
	}
	err := fmt.Errorf("cannot move %q into an encrypted directory, because this host has no key file (--key-file): %w", c.OldName, objstore.NoKey)
	s.log.Warn("refused a move", "err", err)
	return err
}
