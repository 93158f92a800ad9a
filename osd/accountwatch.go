package osd

import (
	"errors"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
	"pillarbox/osd/domains"
	"pillarbox/osd/internal/accountwatch"
)

// NearQuota is an account or a domain that has used most of its quota.
type NearQuota = accountwatch.NearQuota

// NearQuotas returns the fullest accounts and domains that the last background check has found.
func (o *OSD) NearQuotas() []NearQuota { return o.watched.Near() }

// LargeVolumes returns the accounts and buckets that take much of one of this OSD's disks.
func (o *OSD) LargeVolumes() []accountwatch.LargeVolume { return o.watched.Large() }

// Restoring returns the top directories of some accounts that a restore has closed.
func (o *OSD) Restoring() []objstore.Ino { return o.watched.Restoring() }

func newAccountWatcher(o *OSD) *accountwatch.Watcher {
	readDir := func(pg uint32, dir objstore.Ino) (limit quota.Amount, below domains.Listing, err error) {
		attr, err := view(o, pg, func(v volume.View) (objstore.Attr, error) { return volume.GetAttr(v, dir) })
		if err == nil {
			limit, err = view(o, pg, func(v volume.View) (quota.Amount, error) { return volume.Quota(v, dir) })
		}
		if err == nil {
			below, err = o.domains.List(attr, func() (domains.Listing, error) { return listDomain(o, pg, dir) })
		}
		return limit, below, err
	}
	disks := func() (accountwatch.Disks, error) {
		data, dataErr := o.eng.Disk()
		db, dbErr := o.eng.DatabaseDisk()
		return accountwatch.Disks{Data: data.Total, Database: db.Total}, errors.Join(dataErr, dbErr)
	}
	return &accountwatch.Watcher{Replicas: o.replicas, Map: o.Map, Pace: o.inBackground, ReadDir: readDir, Sum: o.loadDomain, Disks: disks, Log: o.log}
}
