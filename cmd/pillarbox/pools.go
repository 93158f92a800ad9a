package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/pool/types"
	"pillarbox/osd/osdrpc"
)

func poolCommand() *cli.Command {
	return &cli.Command{Name: "pool", Usage: "manage pools and assign them to directories", Subcommands: []*cli.Command{
		poolCreateCommand(),
		changing("pool rm", "remove an empty data pool", "POOL", forceFlag()),
		{Name: "ls", Usage: "list pools and their directory assignments", Flags: adminFlags(), Action: listPools},
		{Name: "get", Usage: "show a pool's settings, or the pool for a directory's new bodies", ArgsUsage: "POOL | /PATH", Flags: adminFlags(), Action: getPool},
		{
			Name: "set", Usage: "set a pool's size, min_size, failure_domain or chunk_size, or assign a pool to a directory",
			ArgsUsage: "POOL SETTING VALUE | /PATH POOL", Flags: adminFlags(forceFlag()), Action: setPool,
		},
		poolMigrateCommand(),
		{Name: "unset", Usage: "remove a directory's pool assignment, so that it inherits its parent's", ArgsUsage: "/PATH", Flags: adminFlags(), Action: unsetPool},
	}}
}

// poolOptions are the flags of pool create, by the monitors' names for them.
var poolOptions = map[string]string{"size": "size", "min-size": "min_size", "failure-domain": "failure_domain", "pgs": "pgs", "k": "k", "m": "m"}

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
			&cli.StringFlag{Name: "chunk-size", Usage: "split large files into chunks of `SIZE`, 64KiB to 4MiB (default: 4MiB)"},
			&cli.IntFlag{Name: "pgs", Usage: "`N` placement groups (default: 128)"},
			&cli.StringFlag{Name: "type", Value: replicatedType, Usage: "pool `TYPE`: replicated, erasure, or an external storage type: " + strings.Join(slices.Sorted(maps.Keys(types.All())), ", ")},
			&cli.StringFlag{Name: "config", Usage: "configuration `FILE` of an external pool"},
		),
		Action: func(c *cli.Context) error {
			if _, err := operands(c, "POOL"); err != nil {
				return err
			}
			options := map[string]string{}
			for flag, name := range poolOptions {
				if c.IsSet(flag) {
					options[name] = fmt.Sprint(c.Value(flag))
				}
			}
			if c.IsSet("chunk-size") {
				size, err := chunkSize(c.String("chunk-size"))
				if err != nil {
					return err
				}
				options["chunk_size"] = size
			}
			coded := c.String("type") == erasureType
			if coded != c.IsSet("k") || coded != c.IsSet("m") || coded && c.IsSet("size") {
				return usageError("--type erasure, --k and --m must be used together and without --size; the size is k+m")
			}
			if outside := c.String("type") != replicatedType && !coded; outside || c.IsSet("config") {
				var st mon.Status
				err := askMons(c, []string{"status"}, nil, &st)
				if err != nil {
					return err
				}
				if options["outside"], err = outsideOption(c.Context, c.String("type"), c.String("config"), st.FSID); err != nil {
					return err
				}
			}
			return giveChange(c, []string{"pool", "create", c.Args().First()}, options)
		},
	}
}

// chunkSize reads a size of chunks, and writes it as the monitors want it, in bytes.
// All there are are powers of two: K and M are, too.
func chunkSize(text string) (string, error) {
	unit := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(text), "B"), "I")
	if strings.HasSuffix(unit, "K") || strings.HasSuffix(unit, "M") {
		unit += "IB"
	}
	n, err := humanize.ParseBytes(unit)
	if err != nil || n < objstore.MinChunkSize || n > objstore.ChunkSize || n&(n-1) != 0 {
		return "", usageError("chunk size %q: must be 64KiB, 128KiB, 256KiB, 512KiB, 1MiB, 2MiB or 4MiB", text)
	}
	return strconv.FormatUint(n, 10), nil
}

func setPool(c *cli.Context) error {
	args := c.Args().Slice()
	if !strings.HasPrefix(c.Args().First(), "/") {
		if _, err := operands(c, "POOL", "SETTING", "VALUE"); err != nil {
			return err
		}
		if args[1] == "chunk_size" {
			var err error
			if args[2], err = chunkSize(args[2]); err != nil {
				return err
			}
		}
		return giveChange(c, append([]string{"pool", "set"}, args...), nil)
	}
	if _, err := operands(c, "PATH", "POOL"); err != nil {
		return err
	}
	dir, err := lookUp(c, args[0])
	if err != nil {
		return err
	}
	return giveChange(c, dir.rule(args[1]), nil)
}

// rule is the monitors' command that chooses a pool for a directory.
func (d *directory) rule(pool string) []string {
	return []string{"pool", "rule", "set", strconv.FormatUint(uint64(d.chain[0]), 10), d.path, pool}
}

func unsetPool(c *cli.Context) error {
	args, err := operands(c, "PATH")
	if err != nil {
		return err
	}
	dir, err := lookUp(c, args[0])
	if errors.Is(err, objstore.NotFound) { // it was removed since
		return giveChange(c, []string{"pool", "rule", "rm", args[0]}, nil)
	}
	if err != nil {
		return err
	}
	return giveChange(c, []string{"pool", "rule", "rm", dir.path, strconv.FormatUint(uint64(dir.chain[0]), 10)}, nil)
}

// directory is one of the root volume's, or an account.
type directory struct {
	path  string
	chain []objstore.Ino // it, its parent and so on, up to the root
	cmap  *objstore.Map
}

// lookUp finds an account, or a directory above accounts.
func lookUp(c *cli.Context, path string) (*directory, error) {
	s, err := openStore(c)
	if err != nil {
		return nil, err
	}
	defer s.close()
	return findDirectory(c.Context, s.store, s.cmap, path)
}

func findDirectory(ctx context.Context, store objstore.Store, m *objstore.Map, path string) (*directory, error) {
	if err := checkStorePath(path); err != nil {
		return nil, err
	}
	d := &directory{path: "/", chain: []objstore.Ino{objstore.VolumeRoot(objstore.RootVolume)}, cmap: m}
	for name := range strings.SplitSeq(path, "/") {
		if name == "" {
			continue
		}
		a, err := store.Lookup(ctx, d.chain[0], name)
		if errors.Is(err, objstore.NotFound) {
			return nil, fmt.Errorf("%s: no such directory; create it on a mount first: %w", path, objstore.NotFound)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if !a.IsDir() || a.Ino.Volume() != objstore.RootVolume && !a.Ino.IsVolumeRoot() {
			return nil, usageError("%s is neither an account nor a directory above accounts", path)
		}
		d.path = strings.TrimSuffix(d.path, "/") + "/" + name
		d.chain = append([]objstore.Ino{a.Ino}, d.chain...)
	}
	return d, nil
}

func checkStorePath(path string) error {
	if !strings.HasPrefix(path, "/") {
		return usageError("%q: a path in the store must begin with /", path)
	}
	return nil
}

// adminStore is a cluster's store as an admin's command opens it.
type adminStore struct {
	self  *member
	cmap  *objstore.Map
	conns *osdrpc.Conns
	store *client.Client
}

func openStore(c *cli.Context) (_ *adminStore, err error) {
	log := slog.New(slog.NewTextHandler(c.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelError}))
	s := &adminStore{}
	if s.self, err = openMember(c.String("conf"), log); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.cmap, err = s.self.mons.Map(c.Context); err != nil {
		return nil, err
	}
	s.conns = osdrpc.NewConns(osdrpc.Options{Self: -1, TLS: s.self.tls, Log: log})
	if err := s.conns.SetMap(s.cmap); err != nil {
		return nil, err
	}
	session, _, err := s.self.mons.NewSession(c.Context)
	if err != nil {
		return nil, err
	}
	s.store, err = client.New(c.Context, s.cmap, session, s.conns, client.Options{Log: log})
	return s, err
}

func (s *adminStore) close() {
	if s.store != nil {
		s.store.Close()
	}
	if s.conns != nil {
		s.conns.Close()
	}
	s.self.mons.Close()
}

// poolList is the answer of pool ls.
type poolList struct {
	Pools []objstore.Pool     `json:"pools"`
	Rules []objstore.PoolRule `json:"rules"`
}

func listPools(c *cli.Context) error {
	if _, err := operands(c); err != nil {
		return err
	}
	var st mon.Status
	return giveAs(c, []string{"status"}, nil, &st, func() any {
		return &poolList{st.Pools, append([]objstore.PoolRule{}, st.Rules...)}
	}, func(w io.Writer) error { return writePools(w, &st) })
}

func redundancy(p *objstore.Pool) string {
	if p.Outside != nil {
		return p.Outside.Type
	}
	if p.Coding != nil {
		return fmt.Sprintf("%d+%d", p.Coding.K, p.Coding.M)
	}
	return fmt.Sprint(p.Size)
}

// chunksOf is the size of a pool's new chunks.
func chunksOf(p *objstore.Pool) string {
	if p.Kind != objstore.DataPool {
		return "-"
	}
	return humanize.IBytes(uint64(p.ChunkSize))
}

func writePools(w io.Writer, st *mon.Status) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "ID\tNAME\tKIND\tSIZE\tMIN_SIZE\tPGS\tCHUNKS\tFAILURE DOMAIN")
	for i := range st.Pools {
		p := &st.Pools[i]
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n", p.ID, p.Name, p.Kind, redundancy(p), p.MinSize, p.PGs, chunksOf(p), p.Domain())
	}
	if len(st.Rules) > 0 {
		fmt.Fprintln(tw, "\nDIRECTORY\tPOOL")
	}
	m := &objstore.Map{Pools: st.Pools}
	for _, r := range st.Rules {
		fmt.Fprintf(tw, "%s\t%s\n", terminal.Quote(r.Path), m.Pool(r.Pool).Name)
	}
	return tw.Flush()
}

// chosenPool is the answer of pool get for a directory.
type chosenPool struct {
	Path string `json:"path"`
	Pool string `json:"pool"`
	Rule string `json:"rule,omitempty"` // the directory that it was chosen for; empty: nowhere
}

func getPool(c *cli.Context) error {
	args, err := operands(c, "POOL or /PATH")
	if err != nil {
		return err
	}
	if strings.HasPrefix(args[0], "/") {
		return getChosen(c, args[0])
	}
	var st mon.Status
	if err := askMons(c, []string{"status"}, nil, &st); err != nil {
		return err
	}
	pool := (&objstore.Map{Pools: st.Pools}).PoolNamed(args[0])
	if pool == nil {
		return fmt.Errorf("pool %q: %w", args[0], objstore.NotFound)
	}
	return show(c, pool, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "id: %d\nkind: %s\nsize: %s\nmin_size: %d\npgs: %d\nfailure_domain: %s\nchunk_size: %s\n", pool.ID, pool.Kind, redundancy(pool), pool.MinSize, pool.PGs, pool.Domain(), chunksOf(pool))
		return err
	})
}

func getChosen(c *cli.Context, path string) error {
	dir, err := lookUp(c, path)
	if err != nil {
		return err
	}
	ans := chosenPool{Path: dir.path, Pool: dir.cmap.Data().Name}
	for _, ino := range dir.chain {
		if r := dir.cmap.Rule(ino); r != nil {
			ans.Pool, ans.Rule = dir.cmap.Pool(r.Pool).Name, r.Path
			break
		}
	}
	return show(c, ans, func(w io.Writer) error {
		rule := "by default"
		if ans.Rule != "" {
			rule = "assigned to " + ans.Rule
		}
		_, err := fmt.Fprintf(w, "%s (%s)\n", ans.Pool, terminal.Escape(rule))
		return err
	})
}
