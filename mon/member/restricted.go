package member

import "pillarbox/mon/pki"

// Restricted reports whether the credentials are limited to one directory. It is false if
// they cannot be read: the daemons enforce the restriction.
func (m *Member) Restricted() bool {
	c, err := pki.Load(m.Dir)
	if err != nil {
		return false
	}
	id, err := c.Identity()
	return err == nil && id.Role.Dir() != 0
}
