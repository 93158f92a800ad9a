package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// A client that dies in rmdir can leave an account sealed under its name. The next client that
// creates something there unseals it. The remover may only be slow, so each checks the other's step:
//
//   - The creator unseals, and creates only if the name still exists afterwards.
//   - The remover removes the name and seals again. If the account is no longer empty, it restores the name.

// removalGrace lets a running removal finish, so that a name rarely has to be restored.
const removalGrace = time.Second

// createInSealed repeats a Create that an account's top directory has refused with NotFound.
func (c *Client) createInSealed(ctx context.Context, ch objstore.Create, p objstore.Promise) (objstore.Result, error) {
	vol := ch.Volume()
	if err := c.unseal(ctx, vol); objstore.Gone(err) || errors.Is(err, objstore.NotPermitted) { // a subtree client may not unseal
		return objstore.Result{}, fmt.Errorf("create %q in an account that is being removed: %w", ch.Name, objstore.NotFound)
	} else if err != nil {
		return objstore.Result{}, fmt.Errorf("undo the interrupted removal of volume %d: %w", vol, err)
	}
	return c.apply(ctx, ch, p)
}

func (c *Client) unseal(ctx context.Context, vol objstore.VolumeID) error {
	top := objstore.VolumeRoot(vol)
	if _, err := objstore.DirPath(ctx, c, top); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, removalGrace); err != nil {
		return fmt.Errorf("%w: %w", objstore.Unavailable, err)
	}
	if _, err := objstore.DirPath(ctx, c, top); err != nil {
		return err
	}
	c.settleLater(c.opt.Settle, []objstore.VolumeID{vol}) // until then, a slow remover needs the pending note
	if _, err := c.apply(ctx, objstore.SealVolume{Vol: vol, Undo: true}, objstore.Committed); err != nil {
		return err
	}
	path, err := objstore.DirPath(ctx, c, top)
	if err != nil {
		_, failed := c.apply(ctx, objstore.SealVolume{Vol: vol}, objstore.Committed)
		return errors.Join(err, failed)
	}
	c.opt.Log.Info("undid the interrupted removal of an account", "path", path)
	return nil
}

// confirmRemoval follows the removal of an account's name. It fails with NotEmpty if the account
// is in use again. After a rename has taken the name, settle gives the account another one.
func (c *Client) confirmRemoval(ctx context.Context, name objstore.AttachVolume) error {
	_, err := c.apply(ctx, objstore.SealVolume{Vol: name.Vol}, objstore.Committed)
	if !errors.Is(err, objstore.NotEmpty) {
		return err
	}
	_, failed := c.apply(ctx, objstore.PendVolume{Vol: name.Vol}, objstore.Committed) // the creator may have ended the note
	if failed == nil {
		_, failed = c.apply(ctx, name, objstore.Committed)
	}
	return errors.Join(err, failed)
}

// discardOrName drops a pending volume that has no name. If it has files, it gets a name instead.
func (c *Client) discardOrName(ctx context.Context, vol objstore.VolumeID) error {
	if err := c.discard(ctx, vol); !errors.Is(err, objstore.NotEmpty) {
		return err
	}
	top, err := c.GetAttr(ctx, objstore.VolumeRoot(vol))
	if err != nil {
		return err
	}
	return nameFoundAccount(ctx, c, top)
}
