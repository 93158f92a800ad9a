package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/poolmove"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/pool/poolconf"
)

const poolPaths = "For get, set, rules, migrate, rm and unset, PATH is a directory on a mount, or else a path from the root of the store. " +
	"A path that could be either is a path in the store."

func poolCommand() *cli.Command {
	return &cli.Command{Name: "pool", Usage: "manage pools and assign them to directories", Description: poolPaths, Subcommands: []*cli.Command{
		poolCreateCommand(),
		poolCheckCommand(),
		poolRemoveCommand(),
		onStore(&cli.Command{Name: "ls", Usage: "list pools and their directory assignments", Flags: adminFlags(), Action: noOperands(listPools)}),
		{Name: "rules", Usage: "show the pool assignment that applies at a path, and those below it", ArgsUsage: "[/PATH]", Flags: reportFlags(), Action: listPoolRules},
		{Name: "get", Usage: "show a pool's settings, or the pool for a directory's new bodies", ArgsUsage: "POOL [MOUNTPOINT] | /PATH", Flags: reportFlags(), Action: getPool},
		{
			Name: "set", Usage: "set a pool's size, min_size, pgs, pg_autoscale_mode, failure_domain, class or chunk_size, or assign a pool to a directory",
			ArgsUsage: "POOL SETTING VALUE | /PATH POOL", Flags: adminFlags(forceFlag()), Action: setPool,
		},
		poolMigrateCommand(),
		{Name: "unset", Usage: "remove a directory's pool assignment, so that it inherits its parent's", ArgsUsage: "/PATH", Flags: adminFlags(), Action: unsetPool},
	}}
}

// The types of pools on OSDs; all others are outside.
const (
	replicatedType = "replicated"
	erasureType    = "erasure"
)

func poolCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create a data pool", ArgsUsage: "POOL",
		Flags: adminFlags(forceFlag(),
			&cli.IntFlag{Name: "size", Usage: "`N` replicas (default: 3)"},
			&cli.IntFlag{Name: "k", Usage: "with --type erasure: `N` data shards of each chunk"},
			&cli.IntFlag{Name: "m", Usage: "with --type erasure: `N` coding shards; the pool survives the loss of N OSDs"},
			&cli.IntFlag{Name: "min-size", Usage: "`N` replicas or shards that a write must reach (default: more than half; k+1)"},
			&cli.StringFlag{Name: "failure-domain", Usage: "place each replica or shard in a different `DOMAIN`: osd, host or rack (default: host)"},
			&cli.StringFlag{Name: "class", Usage: "use only OSDs of this device `CLASS`: ssd, hdd or any (default: any)"},
			&cli.StringFlag{Name: "chunk-size", Usage: "split large files into chunks of `SIZE`, 64KiB to 4MiB (default: 4MiB)"},
			&cli.IntFlag{Name: "pgs", Usage: "keep `N` placement groups (default: start with 128)"},
			&cli.StringFlag{Name: "type", Value: replicatedType, Usage: "pool `TYPE`: replicated, erasure, or an external storage type: " + poolconf.TypeNames()},
			&cli.StringFlag{Name: "config", Usage: "configuration `FILE` of an external pool"},
			&cli.BoolFlag{Name: "skip-check", Usage: "create an external pool without the tests of 'pool check'"},
		),
		Action: withOperands(createPool),
	}
}

func createPool(c *cli.Context, args []string) error {
	req, external, err := parseNewPool(c, args)
	if err != nil {
		return err
	}
	if external { // the check then deletes its objects
		defer interruptible(c)()
	}
	return withCluster(c, func(s *admin.Store) (err error) {
		if external {
			if req.External, err = s.ClaimExternalPool(c.Context, c.String("type"), c.String("config")); err != nil {
				return err
			}
			if err := requireSoundProvider(c); err != nil {
				return err
			}
		}
		done, err := monapi.PoolCreate.Call(c.Context, s.Command, req)
		if err == nil {
			err = showChanged(c, done)
		}
		if err != nil {
			return err
		}
		return s.ConfirmClass(c.Context, req)
	})
}

func parseNewPool(c *cli.Context, args []string) (req monapi.NewPool, external bool, err error) {
	given := func(flag string) *int {
		if !c.IsSet(flag) {
			return nil
		}
		return new(c.Int(flag))
	}
	req = monapi.NewPool{
		Name: args[0], Size: given("size"), MinSize: given("min-size"), K: given("k"), M: given("m"), PGs: given("pgs"),
		FailureDomain: c.String("failure-domain"), Class: c.String("class"), Force: c.Bool("force"),
	}
	if c.IsSet("chunk-size") {
		size, err := chunkSize(c.String("chunk-size"))
		if err != nil {
			return req, false, err
		}
		req.ChunkSize = &size
	}
	coded := c.String("type") == erasureType
	external = c.String("type") != replicatedType && !coded
	switch {
	case coded != c.IsSet("k") || coded != c.IsSet("m") || coded && c.IsSet("size"):
		err = usageError("--type erasure, --k and --m must be used together and without --size; the size is k+m")
	case external && c.IsSet("class"):
		err = usageError("--class applies only to replicated and erasure-coded pools")
	}
	return req, external || c.IsSet("config"), err
}

// chunkSize parses a chunk size into bytes. K and M are binary units here, because
// every valid size is a power of two.
func chunkSize(text string) (int, error) {
	unit := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(text), "B"), "I")
	if strings.HasSuffix(unit, "K") || strings.HasSuffix(unit, "M") {
		unit += "IB"
	}
	n, err := units.ParseSize(unit)
	if err != nil || n < objstore.MinChunkSize || n > objstore.ChunkSize || n&(n-1) != 0 {
		return 0, usageError("chunk size %q: must be 64KiB, 128KiB, 256KiB, 512KiB, 1MiB, 2MiB or 4MiB", text)
	}
	return int(n), nil
}

func setPool(c *cli.Context) error {
	args := c.Args().Slice()
	if !isPath(c.Args().First()) {
		if _, err := operands(c, "POOL", "SETTING", "VALUE"); err != nil {
			return err
		}
		if args[1] == "chunk_size" {
			size, err := chunkSize(args[2])
			if err != nil {
				return err
			}
			args[2] = strconv.Itoa(size)
		}
		return change(c, monapi.PoolSet, monapi.PoolChange{Pool: args[0], Setting: monapi.PoolSetting(args[1]), Value: lowerSwitch(args[2]), Force: c.Bool("force")})
	}
	if _, err := operands(c, "PATH", "POOL"); err != nil {
		return err
	}
	return changePoolRule(c, func(s *admin.Store, ctx context.Context) (monapi.Changed, error) {
		return s.AssignPool(ctx, args[1], c.Bool("force"))
	})
}

func poolRemoveCommand() *cli.Command {
	return &cli.Command{
		Name: "rm", Usage: "remove an empty data pool, or a directory's pool assignment", ArgsUsage: "POOL | /PATH", Flags: adminFlags(forceFlag()),
		Action: func(c *cli.Context) error {
			if isPath(c.Args().First()) {
				return unsetPool(c)
			}
			args, err := operands(c, "POOL")
			if err != nil {
				return err
			}
			return change(c, monapi.PoolRemove, monapi.Target{Name: args[0], Force: c.Bool("force")})
		},
	}
}

func unsetPool(c *cli.Context) error {
	args, err := operands(c, "PATH")
	if err != nil {
		return err
	}
	if !isPath(args[0]) {
		return poolmove.CheckPath(args[0])
	}
	return changePoolRule(c, (*admin.Store).UnassignPool)
}

// atDirectory selects the directory in the first operand, if that is a path.
func atDirectory(c *cli.Context) admin.Selector {
	sel := selector(c)
	if isPath(c.Args().First()) {
		sel.Dir = c.Args().First()
	}
	return sel
}

func changePoolRule(c *cli.Context, apply func(*admin.Store, context.Context) (monapi.Changed, error)) error {
	done, err := query(c, atDirectory(c), apply)
	if err != nil {
		return err
	}
	return showChanged(c, done)
}

func listPoolRules(c *cli.Context) error {
	sel := selector(c)
	if c.Args().Present() {
		args, err := operands(c, "PATH")
		if err != nil {
			return err
		}
		sel.Dir = args[0]
	}
	rules, err := query(c, sel, (*admin.Store).PoolRules)
	if err != nil {
		return err
	}
	return show(c, rules, func(w io.Writer) error {
		return writeRows(w, []string{"POOL", "SET ON"}, rules, func(r admin.PoolRule) []string { return []string{r.Pool, rulePath(r.RulePlace)} })
	})
}

// poolList is the answer of pool ls.
type poolList struct {
	Pools []objstore.Pool     `json:"pools"`
	Rules []objstore.PoolRule `json:"rules"`
}

func listPools(c *cli.Context) error {
	cm, err := query(c, selector(c), (*admin.Store).Map)
	if err != nil {
		return err
	}
	return show(c, &poolList{cm.Pools, append([]objstore.PoolRule{}, cm.Rules...)}, func(w io.Writer) error { return writePools(w, cm) })
}

// redundancy describes how a pool is stored now. Two servers hold fewer copies than its size asks for.
func redundancy(cm *objstore.Map, p *objstore.Pool) string {
	if p.Outside != nil {
		return p.Outside.Type
	}
	if p.Coding != nil {
		return fmt.Sprintf("%d+%d", p.Coding.K, p.Coding.M)
	}
	return fmt.Sprint(cm.Replicas(p))
}

// chunksOf is the size of a pool's new chunks.
func chunksOf(p *objstore.Pool) string {
	if p.Kind != objstore.DataPool {
		return "-"
	}
	return humanize.IBytes(uint64(p.ChunkSize))
}

func writePools(w io.Writer, st *objstore.Map) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "ID\tNAME\tKIND\tSIZE\tMIN_SIZE\tPGS\tCHUNKS\tFAILURE DOMAIN\tCLASS")
	for i := range st.Pools {
		p := &st.Pools[i]
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\n", p.ID, p.Name, p.Kind, redundancy(st, p), p.MinSize, p.PGs, chunksOf(p), p.Domain(), cmp.Or(p.Class, "any"))
	}
	if len(st.Rules) > 0 {
		fmt.Fprintln(tw, "\nDIRECTORY\tPOOL")
	}
	for _, r := range st.Rules {
		fmt.Fprintf(tw, "%s\t%s\n", terminal.Quote(r.Path), st.Pool(r.Pool).Name)
	}
	return tw.Flush()
}

func getPool(c *cli.Context) error {
	sel, names := selector(c), []string{"POOL or /PATH"}
	if c.NArg() == 2 && !isPath(c.Args().First()) && isPath(c.Args().Get(1)) {
		sel.Point, names = c.Args().Get(1), []string{"POOL", "MOUNTPOINT"}
	}
	args, err := operands(c, names...)
	if err != nil {
		return err
	}
	if isPath(args[0]) {
		return getChosen(c)
	}
	cm, err := query(c, sel, (*admin.Store).Map)
	if err != nil {
		return err
	}
	pool := cm.PoolNamed(args[0])
	if pool == nil {
		return fmt.Errorf("pool %q: %w", args[0], objstore.NotFound)
	}
	pgs := strconv.Itoa(pool.PGs)
	if pool.TargetPGs != 0 {
		pgs += fmt.Sprintf(" (splitting to %d)", pool.TargetPGs)
	}
	shown := *pool
	shown.Autoscale = cm.AutoscaleMode(pool)
	return showf(c, &shown, "id: %d\nkind: %s\nsize: %s\nmin_size: %d\npgs: %s\nfailure_domain: %s\nchunk_size: %s\nclass: %s\npg_autoscale_mode: %s\n",
		pool.ID, pool.Kind, redundancy(cm, pool), pool.MinSize, pgs, pool.Domain(), chunksOf(pool), cmp.Or(pool.Class, "any"), shown.Autoscale)
}

func getChosen(c *cli.Context) error {
	ans, err := query(c, atDirectory(c), (*admin.Store).PoolChoice)
	if err != nil {
		return err
	}
	rule := "by default"
	if ans.Rule != "" {
		rule = "assigned to " + ans.Rule
	}
	return showf(c, ans, "%s (%s)\n", ans.Pool, terminal.Escape(rule))
}
