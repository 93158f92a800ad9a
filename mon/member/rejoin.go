package member

import (
	"context"
	"fmt"

	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Rejoin replaces the credentials of an OSD, client or admin, and so the certificate
// authority that it trusts. It does not use the old credentials, and can be repeated
// after an interruption. Before it changes dir, it calls accept unless that is nil.
func (c *Conf) Rejoin(ctx context.Context, dir string, t pki.Token, accept func(*monrpc.Joined) error) error {
	if c.PeerAddr != "" {
		return fault.Foreign.Errorf("%s belongs to %s; a monitor joins again with an empty directory", dir, c.Name)
	}
	if err := checkWritable(dir); err != nil { // before the token is used up
		return err
	}
	j, err := monrpc.Join(ctx, t, objstore.OSDInfo{UUID: c.UUID}, "")
	switch {
	case err != nil:
		return err
	case j.Map.FSID != c.FSID:
		return fault.Foreign.Errorf("%s belongs to cluster %s, but the token is from cluster %s", dir, c.FSID, j.Map.FSID)
	case c.OSD != nil && j.OSD != *c.OSD:
		return fault.Usage.Errorf("%s belongs to %s, but the token is for %s; use a token from 'pillarbox token create osd'", dir, c.Name, j.Identity.Name)
	}
	if accept != nil {
		if err := accept(j); err != nil {
			return err
		}
	}
	if c.Name, c.Mons = j.Identity.Name, monAddrs(j.Map); len(c.Mons) == 0 {
		c.Mons = t.Addrs
	}
	if err := j.Credentials.Save(dir); err != nil {
		return err
	}
	if err := c.Save(dir); err != nil {
		return fmt.Errorf("save the configuration: %w", err)
	}
	return nil
}

// Replace is Rejoin for the directory of a client or admin.
func Replace(ctx context.Context, dir string, t pki.Token) (*Conf, error) {
	c, err := ReadConf(dir)
	if err != nil {
		return nil, err
	}
	if c.OSD != nil {
		return nil, fault.Foreign.Errorf("%s belongs to %s; use 'pillarbox osd rejoin'", dir, c.Name)
	}
	return c, c.Rejoin(ctx, dir, t, nil)
}
