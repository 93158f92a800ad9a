package main

import (
	"pillarbox/mon"
	"pillarbox/objstore/s3"
)

// gatewayUser converts a monitor's user record to the gateway's.
func gatewayUser(m mon.S3User) *s3.User {
	return &s3.User{ID: m.ID, Name: m.Name, Email: m.Email, Uid: m.Uid, Gid: m.Gid, Suspended: m.Suspended, Grants: m.Grants, Quota: m.Quota}
}
