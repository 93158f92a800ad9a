package admin

import (
	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/datadir"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/mon/member"
	"pillarbox/objstore/fault"
)

// MountsOf returns the mount points on this host of the cluster whose credentials are in
// conf. It fails if there is none.
func MountsOf(conf string) (points []string, _ error) {
	cluster, err := member.ReadConf(conf)
	if err != nil {
		return nil, adminapi.NeedsRoot(err)
	}
	live, err := mountpoint.Live()
	if err != nil {
		return nil, err
	}
	for _, point := range live {
		dir, err := mountpoint.DirOf(point)
		if mountConf, ok := datadir.ConfOfMount(dir); err == nil && ok && clusterOf(mountConf) == cluster.FSID {
			points = append(points, point)
		}
	}
	if len(points) == 0 {
		return nil, fault.NotRunning.Errorf("the cluster of %s is not mounted on this host; run this command on a mail host", conf)
	}
	return points, nil
}
