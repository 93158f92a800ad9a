package main

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cachefs/stack"
	"pillarbox/cmd/internal/node"
	"pillarbox/internal/daemon"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/service"
	"pillarbox/internal/monitoring/metrics"
	"pillarbox/mon/member"
	"pillarbox/objstore/pool/poolconf"
)

// The flags that several commands share.

const confVariable = "PILLARBOX_CONF"

func confFlag() cli.Flag {
	return &cli.StringFlag{Name: "conf", Value: member.DefaultDir, EnvVars: []string{confVariable}, Usage: "configuration `DIR` with the cluster's client or admin credentials"}
}

func metricsFlag() cli.Flag {
	return &cli.StringFlag{Name: "metrics", Usage: "serve Prometheus metrics on `HOST:PORT`"}
}

func metricsConfigFlag() cli.Flag {
	return &cli.StringFlag{Name: "metrics-config", Usage: "with --metrics: read TLS and authentication settings from this Prometheus web configuration `FILE`"}
}

func pprofFlag() cli.Flag {
	return &cli.StringFlag{Name: "pprof", Usage: "serve Go profiles for 'go tool pprof' on `HOST:PORT` (loopback only)"}
}

func poolFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "pool", Usage: "external pool and its credentials file (mode 0600), as `NAME=FILE`; may be repeated. A single-node store creates the pool if needed and then writes new data to it"}
}

func shipBodiesFlag() cli.Flag {
	return &cli.StringFlag{Name: "ship-bodies", Usage: "also ship encrypted copies of the bodies in OSD pools; `MODE` is on or off (default: the previous setting; on when shipping is first set up)"}
}

func retentionFlag() cli.Flag {
	return &cli.StringFlag{Name: "retention", Usage: "keep shipped history for 'pillarbox restore --at' for `DURATION`, such as 14d, or off (default: the previous setting, initially off)"}
}

// addPool parses one value of --pool.
func addPool(o *stack.Options, value string) error {
	name, path, ok := strings.Cut(value, "=")
	if !ok || name == "" || path == "" {
		return usageError("--pool %q: must be NAME=FILE", value)
	}
	path, err := mountpoint.Resolve(path)
	if err != nil {
		return fmt.Errorf("--pool %s: %w", name, err)
	}
	if o.Pools == nil {
		o.Pools = poolconf.Files{}
	}
	o.Pools[name] = path
	return nil
}

// storeOptions reads --data, --conf, --key-file and --pool for a command that opens a store.
func storeOptions(c *cli.Context) (node.StoreOptions, error) {
	o := node.StoreOptions{Data: c.String("data"), Conf: c.String("conf"), Stack: stack.Options{KeyFile: c.String("key-file"), Log: errorLog(c)}}
	for _, value := range c.StringSlice("pool") {
		if err := addPool(&o.Stack, value); err != nil {
			return o, err
		}
	}
	return o, mountpoint.ResolveIfSet(&o.Stack.KeyFile)
}

// daemonOptions reads --metrics, --pprof and the log flags.
func daemonOptions(c *cli.Context) (o daemon.Common, err error) {
	o = daemon.Common{Metrics: metrics.Endpoint{Addr: c.String("metrics"), Config: c.String("metrics-config")}, Pprof: c.String("pprof")}
	if err := cmp.Or(o.Metrics.Check(), metrics.CheckProfileAddr(o.Pprof)); err != nil {
		return o, err
	}
	log, err := newLog(c.App.ErrWriter, c.String("log-format"), c.Bool("debug"))
	o.Log, o.Waiter, o.Ready = log, service.NewWaiter(log), func() { service.Ready(log) }
	return o, err
}

func warn(w io.Writer, text string) error {
	_, err := fmt.Fprintln(w, service.Priority(w, slog.LevelWarn)+"pillarbox: warning:", text)
	return err
}

// off turns --s3, --backlog and --pack-after off.
const off = "off"

func kickFlag() cli.Flag {
	return &cli.StringFlag{Name: "kick", Usage: "shell `COMMAND` that ends a user's sessions on other hosts; $1 is user@domain, and $2 the account's path"}
}
