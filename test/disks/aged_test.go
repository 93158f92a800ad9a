//go:build scale

package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pillarbox/test/harness"
)

const (
	replicas     = 3
	fillPatience = 2 * time.Hour
)

func nodeDir(messages int) string    { return filepath.Join(*keep, fmt.Sprint("node-", messages)) }
func clusterDir(messages int) string { return filepath.Join(*keep, fmt.Sprint("cluster-", messages)) }

func imageIn(dir string, id int) string { return filepath.Join(dir, fmt.Sprint("disk", id)) }

// createOnce creates dir unless it exists. An interrupted attempt starts again.
func createOnce(t *testing.T, dir string, create func(t *testing.T, dir string)) {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		check(t, err)
		return
	}
	partial, start := dir+".partial", time.Now()
	check(t, errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o700)))
	if t.Run("create", func(t *testing.T) { create(t, partial) }) {
		check(t, os.Rename(partial, dir))
		report("created %s in %.0f s", dir, time.Since(start).Seconds())
	}
}

func fillNode(t *testing.T, messages int) {
	createOnce(t, nodeDir(messages), func(t *testing.T, dir string) {
		Format(t, imageIn(dir, 0))
		node := harness.Start(t, harness.Options{Data: storeIn(Edit(t, imageIn(dir, 0)))})
		node.Term()
		fill(t, openInProcess(t, node.Data), mail{messages})
	})
}

// fillCluster replicates a copy of the single-node store to further OSDs.
func fillCluster(t *testing.T, messages int) {
	createOnce(t, clusterDir(messages), func(t *testing.T, dir string) {
		execute(t, "cp", "--sparse=always", imageIn(nodeDir(messages), 0), imageIn(dir, 0))
		c := convert(t, dir, Edit(t, imageIn(dir, 0)))
		c.setReplicas(replicas)
		for id := 1; id < replicas; id++ {
			Format(t, imageIn(dir, id))
			c.addOSD(Edit(t, imageIn(dir, id)))
		}
		if !within(fillPatience, c.clean) {
			t.Fatalf("replication has not ended:\n%s", c.run("status"))
		}
		c.stop()
	})
}

// convert makes a stopped single-node store the only OSD of a cluster.
func convert(t *testing.T, dir, mountPoint string) *cluster {
	c := createCluster(t, dir, "--from", storeIn(mountPoint), "--osd-addr", osdAddr(0))
	c.startOSD(0, mountPoint)
	c.awaitClean()
	return c
}

// agedNode starts a private copy of the single-node store, without delays.
func agedNode(t *testing.T, messages int) (*harness.Node, *Disk) {
	d := Clone(t, imageIn(nodeDir(messages), 0))
	return harness.Start(t, harness.Options{Data: storeIn(d.Dir)}), d
}

// coldNode returns a stopped copy of the single-node store, on a cold hard disk.
func coldNode(t *testing.T, messages int) (*harness.Node, *Disk) {
	node, d := agedNode(t, messages) // the first start may upgrade a kept store
	node.Term()
	makeCold(d)
	return node, d
}

// agedCluster starts a private copy of the cluster, without delays.
func agedCluster(t *testing.T, messages int) (c *cluster, disks []*Disk) {
	from, dir := clusterDir(messages), t.TempDir()
	execute(t, "cp", "-a", from+"/mon", from+"/admin", dir)
	for id := range replicas {
		disks = append(disks, Clone(t, imageIn(from, id)))
	}
	c = startMonitor(t, dir)
	for id, d := range disks {
		c.startOSD(id, d.Dir)
	}
	c.awaitClean()
	return c, disks
}

// restartCold restarts all OSDs on cold hard disks.
func restartCold(c *cluster, disks ...*Disk) {
	c.stopOSDs()
	for id, d := range disks {
		makeCold(d)
		c.startOSD(id, d.Dir)
	}
	c.awaitClean()
	for _, d := range disks {
		d.Evict()
	}
}

func makeCold(d *Disk) {
	d.Remount()
	d.SetTiming(hardDisk)
}
