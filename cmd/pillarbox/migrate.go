package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cachefs"
	"pillarbox/cmd/internal/poolmove"
	"pillarbox/cmd/internal/terminal"
	"pillarbox/objstore"
)

func poolMigrateCommand() *cli.Command {
	return &cli.Command{
		Name: "migrate", Usage: "move a directory's bodies to another data pool and write new ones there", ArgsUsage: "/PATH POOL",
		Description: "Mail can be read and delivered during the migration. To resume after an interruption, run the same command " +
			"again. Encrypted accounts need --key-file and external pools need --pool. A running single-node store already " +
			"has both.",
		Flags: adminFlags(
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a single-node store (instead of --conf)"}, keyFileFlag(), poolFlag(),
			&cli.IntFlag{Name: "workers", Value: 4, Usage: "move `N` files in parallel"},
		),
		Action: func(c *cli.Context) error {
			args, err := operands(c, "PATH", "POOL")
			if err != nil {
				return err
			}
			if n := c.Int("workers"); n < 1 || n > 64 {
				return usageError("--workers %d: must be 1 to 64", n)
			}
			if err := checkStorePath(args[0]); err != nil {
				return err
			}
			rep, err := migrate(c, args[0], args[1])
			if rep != nil {
				err = errors.Join(err, show(c, rep, func(w io.Writer) error { return writeMigrated(w, rep) }))
			}
			if err == nil && rep.Errors > 0 {
				err = failure(exitFailure, "%d bodies could not be read and were not moved", rep.Errors)
			}
			return err
		},
	}
}

func migrate(c *cli.Context, path, pool string) (_ *poolmove.Report, err error) {
	opt := upOptions{keyFile: c.String("key-file"), data: c.String("data"), conf: c.String("conf")}
	bar := newBar("moving")
	defer bar.close()
	progress := func(done, total int64) { bar.show("moving", done, total) }
	if opt.data != "" {
		if rep, err := migrateAt(c.Context, opt.data, migrateRequest{path, pool, c.Int("workers")}, progress); exitCode(err) != exitNotRunning {
			return rep, err
		}
	}
	if err := opt.checkKeys(); err != nil {
		return nil, err
	}
	if opt.pools, err = parsePools(c.StringSlice("pool")); err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(c.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelError}))
	s, end, err := openToVerify(c.Context, opt, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, end()) }()
	return s.migrate(c.Context, path, pool, poolmove.Options{Store: s.sealed, Sealed: s.isSealed, Workers: c.Int("workers"), Progress: progress})
}

func (s *stack) migrate(ctx context.Context, path, pool string, move poolmove.Options) (*poolmove.Report, error) {
	if err := s.choosePool(ctx, path, pool, &move); err != nil {
		return nil, err
	}
	rep, err := poolmove.Run(ctx, move)
	if err != nil {
		return rep, fmt.Errorf("%d chunks were moved; run the command again to resume: %w", rep.Chunks, err)
	}
	return rep, nil
}

// migrateRequest is for the process of a store of one host, which answers with migrateLines.
type migrateRequest struct {
	Path, Pool string
	Workers    int
}

// migrateLine is how far it is, in bytes; one comes from time to time, and at the end.
type migrateLine struct {
	Moved, Total int64
	Done         bool
	Report       *poolmove.Report
	Error        string
	Kind         objstore.Kind
}

// migrateAt has the Pillarbox that runs on a data directory move what it serves.
func migrateAt(ctx context.Context, data string, q migrateRequest, progress func(done, total int64)) (*poolmove.Report, error) {
	dir, err := absolute(data)
	if err != nil {
		return nil, err
	}
	var end migrateLine
	err = followAdmin(ctx, dir, "/migrate", q, func(l migrateLine) bool {
		end = l
		progress(l.Moved, l.Total)
		return l.Done
	})
	if err == nil && end.Error != "" {
		err = &answered{end.Error, end.Kind}
	}
	return end.Report, err
}

func (a *admin) serveMigrate(w http.ResponseWriter, r *http.Request) {
	var q migrateRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q); err != nil || q.Workers < 1 || q.Workers > 64 {
		http.Error(w, fmt.Sprint("invalid migration request: ", err), http.StatusBadRequest)
		return
	}
	var moved, total atomic.Int64
	var rep *poolmove.Report
	move := poolmove.Options{Store: toldStore{a.s.sealed, a.s.fs}, Sealed: a.s.isSealed, Workers: q.Workers, Progress: func(done, all int64) {
		moved.Store(done)
		total.Store(all)
	}}
	a.goOn(w, r, func(ctx context.Context) (err error) {
		rep, err = a.s.migrate(ctx, q.Path, q.Pool, move)
		return err
	}, func(done bool, err error) any {
		l := migrateLine{Moved: moved.Load(), Total: total.Load(), Done: done}
		if done {
			l.Report = rep
		}
		if err != nil {
			l.Error = oneLine(err)
			errors.As(err, &l.Kind)
		}
		return l
	})
}

// toldStore is a store whose mount hears of what is changed beside it, as of another host's changes.
type toldStore struct {
	objstore.Store
	fs *cachefs.FS
}

// Apply implements objstore.Store.
func (t toldStore) Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	r, err := t.Store.Apply(ctx, c, p)
	if err == nil {
		t.fs.Told(objstore.Push{Volume: c.Volume(), Events: objstore.EventsOf(c, r)}, func(objstore.Ack) {})
	}
	return r, err
}

// choosePool lets the new bodies below a directory go to a pool, after a look at
// whether those that are there can go, too. It fills in what is to be moved.
func (s *stack) choosePool(ctx context.Context, path, pool string, move *poolmove.Options) error {
	m := s.client.Map()
	dir, err := findDirectory(ctx, s.sealed, m, path)
	if err != nil {
		return err
	}
	move.Map, move.Dir, move.Path = m, dir.chain[0], dir.path
	move.Pool = m.PoolNamed(pool)
	if move.Pool == nil || move.Pool.Kind != objstore.DataPool {
		return fmt.Errorf("data pool %q: %w", pool, objstore.NotFound)
	}
	if err := poolmove.Check(ctx, *move); err != nil {
		return err
	}
	command := s.command
	if s.mon != nil {
		command = s.mon.Command
	}
	if _, err := command(ctx, dir.rule(pool), nil); err != nil {
		return err
	}
	if s.mons != nil {
		m, err = s.mons.Map(ctx)
	} else {
		m, err = s.mon.Map(ctx)
	}
	if err != nil {
		return err
	}
	s.client.SetMap(m)
	return nil
}

// command has the monitors of a cluster carry something out.
func (s *stack) command(ctx context.Context, words []string, options map[string]string) (answer any, err error) {
	return answer, s.mons.Command(ctx, words, options, &answer)
}

func writeMigrated(w io.Writer, rep *poolmove.Report) error {
	for _, k := range rep.Kept {
		fmt.Fprintf(w, "skipped %s: it has its own pool assignment\n", terminal.Quote(k))
	}
	for _, f := range rep.Failed {
		fmt.Fprintf(w, "%s: %s\n", terminal.Quote(f.Path), terminal.Escape(f.Error))
	}
	_, err := fmt.Fprintf(w, "%s: %d chunks, %s moved to pool %s\n", terminal.Quote(rep.Path), rep.Chunks, humanize.IBytes(uint64(rep.Bytes)), rep.Pool)
	return err
}
