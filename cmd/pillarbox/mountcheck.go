package main

import (
	"cmp"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/datadir"
	"pillarbox/cmd/internal/shipping"
	"pillarbox/cmd/internal/units"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// defaultPackAfter applies with a disk cache. Without one, every read of a packed
// message would go to the provider.
const defaultPackAfter = 720 * time.Hour

// parseUp reads the command line of up and mount, and checks how the options combine.
func parseUp(c *cli.Context, options []option) (*upOptions, error) {
	return parseMount(c, options, "")
}

// parseMount is parseUp with a mount point that replaces the operand, unless it is empty.
func parseMount(c *cli.Context, options []option, point string) (*upOptions, error) {
	o := &upOptions{}
	o.Point = point
	o.Helper = []string{"/proc/self/exe", helperCommand}
	if err := o.apply(c, options); err != nil {
		return nil, err
	}
	if err := o.readOperands(c); err != nil {
		return nil, err
	}
	if _, err := newLog(io.Discard, o.logFormat, o.debug); err != nil {
		return nil, err
	}
	if o.Timeout = o.Stack.Timeout; o.Data != "" {
		o.Stack.Timeout = 0
	}
	if err := datadir.RefuseNested(o.Data); err != nil && o.Data != "" && c.IsSet("settings") {
		return nil, err
	}
	for _, check := range []func() error{o.checkS3, o.checkKeys, o.checkShipping, o.checkPacking, o.checkCache, o.Metrics.Check} {
		if err := check(); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func (o *upOptions) readOperands(c *cli.Context) error {
	names := []string{"MOUNTPOINT"}
	if c.NArg() == 2 && !c.IsSet("data") && !c.IsSet("conf") && c.Command.Name == "mount" { // as mount(8) calls it
		names = []string{"DIR", "MOUNTPOINT"}
	}
	args, err := operands(c, names...)
	if err != nil {
		return err
	}
	if len(args) == 2 && o.Data == "" && o.Conf == "" { // otherwise the first operand is only a label
		o.Data = trimSource(args[0])
	}
	if o.Data != "" && o.Conf != "" {
		return usageError("--data and --conf exclude each other: keep data for a single-node store, or conf for a cluster")
	}
	if o.Data == "" && o.Conf == "" {
		return usageError("pillarbox %s needs --data DIR for a single-node store or --conf DIR for a cluster", c.Command.Name)
	}
	if o.Point == "" {
		if o.Point, err = mountpoint.Resolve(args[len(args)-1]); err != nil {
			return fault.Mountpoint.Errorf("mount point: %w", err)
		}
	}
	return cmp.Or(resolve(&o.Data), resolve(&o.Conf))
}

func (o *upOptions) checkS3() error {
	if o.S3Required = o.has("s3"); o.S3.Addr == off {
		o.S3.Addr = ""
		return nil
	}
	return o.S3.Validate("s3")
}

func (o *upOptions) checkKeys() error {
	switch pools := len(o.Stack.Pools) > 0; {
	case o.Stack.KeyFile == "" && o.Encrypt:
		return usageError("--encrypt needs --key-file FILE; create one with 'pillarbox key create'")
	case o.Stack.KeyFile == "" && pools:
		return usageError("--pool needs --key-file: external pools store only encrypted mail")
	case o.Conf == "" && pools && !o.has("encrypt"):
		o.Encrypt = true // or large bodies would stay on the local disk alone
	}
	return resolve(&o.Stack.KeyFile)
}

func (o *upOptions) checkShipping() (err error) {
	if o.backlog != off {
		if o.Ship.Backlog, err = units.ParseSize(cmp.Or(o.backlog, defaultBacklog)); err != nil || o.Ship.Backlog == 0 {
			return usageError("--backlog %q: must be a size such as %s, or off", o.backlog, defaultBacklog)
		}
	}
	if o.Ship.Retention, err = parseRetention(o.retention); err != nil {
		return err
	}
	if o.Ship.Bodies, err = parseShipBodies(o.shipBodies); err != nil {
		return err
	}
	backlog, pool := o.backlog != "" && o.backlog != defaultBacklog, o.Ship.Pool
	switch {
	case o.retention != "" && o.Conf != "":
		return usageError("--retention applies only to single-node stores; for a cluster, pass it to 'pillarbox ship'")
	case o.retention != "" && o.retention != off && (len(o.Stack.Pools) == 0 || pool == shipping.Off):
		return usageError("--retention needs log shipping (--pool NAME=FILE); without it, use 'pillarbox backup'")
	case o.shipBodies != "" && o.Conf != "":
		return usageError("--ship-bodies applies only to single-node stores; for a cluster, pass it to 'pillarbox ship'")
	case o.shipBodies != "" && o.shipBodies != off && (len(o.Stack.Pools) == 0 || pool == shipping.Off):
		return usageError("--ship-bodies needs log shipping (--pool NAME=FILE)")
	case backlog && len(o.Stack.Pools) == 0:
		return usageError("--backlog needs --pool NAME=FILE")
	case (o.Ship.Remote || pool != "" || backlog) && o.Conf != "":
		return usageError("--durability remote, --ship and --backlog apply only to single-node stores")
	case o.Ship.Remote && (len(o.Stack.Pools) == 0 || pool == shipping.Off):
		return usageError("--durability remote needs --pool NAME=FILE and cannot be combined with --ship off")
	case pool != "" && pool != shipping.Off && o.Stack.Pools[pool] == "":
		return usageError("--ship %s: there is no --pool of that name", pool)
	}
	return nil
}

func (o *upOptions) checkPacking() (err error) {
	switch pools := len(o.Stack.Pools) > 0; {
	case o.packAfter == off:
	case o.packAfter == "":
		if o.Conf == "" && pools && o.Stack.Cache.Dir != "" {
			o.PackAfter = defaultPackAfter
		}
	case o.Conf != "":
		return usageError("--pack-after applies only to single-node stores; in a cluster, pass it to 'pillarbox ship'")
	case !pools:
		return usageError("--pack-after needs --pool NAME=FILE")
	default:
		o.PackAfter, err = parsePackAfter(o.packAfter)
	}
	return err
}

func (o *upOptions) checkCache() (err error) {
	cache := &o.Stack.Cache
	if cache.Dir == "" {
		return cache.Validate()
	}
	switch err := resolve(&cache.Dir); {
	case err != nil:
		return usageError("--cache-dir: %v", err)
	case mountpoint.Within(cache.Dir, o.Point):
		return usageError("--cache-dir %s is inside the mount point; choose another directory", cache.Dir)
	case o.Data != "" && mountpoint.Within(cache.Dir, o.Data):
		return usageError("--cache-dir %s is inside the data directory; choose another directory", cache.Dir)
	}
	if cache.Size, err = parseCacheSize("size", o.cacheSize); err != nil {
		return err
	}
	if cache.Size < 2*objstore.ChunkSize {
		return usageError("--cache-size %s: smaller than two chunks; must be 8MiB or more", o.cacheSize)
	}
	if cache.Free, err = parseCacheSize("free", o.cacheFree); err != nil {
		return err
	}
	if o.cacheAhead != "0" && o.cacheAhead != "" {
		if cache.Ahead, err = parseCacheSize("ahead", o.cacheAhead); err != nil {
			return err
		}
	}
	return cache.Validate()
}
