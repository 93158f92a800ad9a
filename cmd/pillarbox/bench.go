package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"pillarbox/cmd/internal/bench"
	"pillarbox/internal/core/units"
)

func benchCommand() *cli.Command {
	return &cli.Command{
		Name:      "bench",
		Usage:     "benchmark a directory with mail server workloads",
		ArgsUsage: "DIR",
		Description: "Workloads (--rows): " + strings.Join(bench.RowNames(), ", ") + ".\n\n" +
			"All written data is read back and verified. A mismatch stops the run with exit code 1.\n" +
			"The benchmark runs in DIR/bench-<random>.test and removes that directory afterwards.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "vs", Usage: "also measure `DIR2`, alternating with DIR, and show the ratio DIR/DIR2"},
			&cli.StringFlag{Name: "workers", Value: "1,8,32", Usage: "comma-separated `LIST` of worker counts; each runs as one phase"},
			&cli.IntFlag{Name: "messages", Value: 400, Usage: "put `N` messages in each worker's mailbox"},
			&cli.StringFlag{Name: "mean-size", Value: "75KiB", Usage: "mean message `SIZE`"},
			&cli.StringFlag{Name: "attach-size", Value: "64MiB", Usage: "attachment `SIZE`"},
			&cli.StringFlag{Name: "rows", Usage: "run only the workloads in this comma-separated `LIST`"},
			&cli.StringFlag{Name: "mail", Usage: "use the messages under `DIR` instead of synthetic mail"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random `SEED` for message contents and sizes"},
			&cli.IntFlag{Name: "rounds", Value: 4, Usage: "measure `N` rounds after one warm-up round"},
			&cli.Float64Flag{Name: "seconds", Usage: "add rounds until each workload has run for `N` seconds in each directory"},
			&cli.BoolFlag{Name: "drop-caches", Value: true, Usage: "drop the kernel's caches before cold rows (needs root)"},
			&cli.StringFlag{Name: "format", Value: "text", Usage: "output `FORMAT`: text or json"},
		},
		Action: withOperands(runBench),
	}
}

func runBench(c *cli.Context, args []string) error {
	o, err := benchOptions(c, args)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, unix.SIGTERM, unix.SIGHUP)
	defer stop()
	bar := newBar("bench")
	o.Progress = func(what string, done, total int) { bar.show(what, int64(done), int64(total)) }
	rep, err := bench.Run(ctx, o)
	bar.close()
	interrupted := ctx.Err() != nil && err != nil
	switch {
	case interrupted && (rep == nil || len(rep.Results) == 0):
		return fmt.Errorf("bench was interrupted: %w", err)
	case interrupted:
		err = fmt.Errorf("bench was interrupted; only completed phases are shown: %w", err)
	case err != nil:
		return fmt.Errorf("bench: %w", err)
	}
	return errors.Join(err, show(c, rep, rep.WriteText))
}

func benchOptions(c *cli.Context, args []string) (bench.Options, error) {
	o := bench.Defaults(args[0])
	o.Versus, o.Messages, o.MailDir, o.Seed = c.String("vs"), c.Int("messages"), c.String("mail"), c.Uint64("seed")
	o.Rounds, o.DropCaches = c.Int("rounds"), c.Bool("drop-caches")
	o.Time = time.Duration(c.Float64("seconds") * float64(time.Second))
	var errs []error
	o.Workers = nil
	for s := range strings.SplitSeq(c.String("workers"), ",") {
		n, err := strconv.Atoi(strings.TrimSpace(s))
		if err != nil {
			errs = append(errs, fmt.Errorf("--workers %q: must be numbers separated by commas", c.String("workers")))
			break
		}
		o.Workers = append(o.Workers, n)
	}
	if rows := c.String("rows"); rows != "" {
		for s := range strings.SplitSeq(rows, ",") {
			o.Rows = append(o.Rows, strings.TrimSpace(s))
		}
	}
	size := func(flag string) int {
		n, err := units.ParseSize(c.String(flag))
		if err != nil || n > 1<<40 {
			errs = append(errs, fmt.Errorf("--%s %q: must be a size such as 75KiB", flag, c.String(flag)))
		}
		return int(n)
	}
	o.MeanSize, o.AttachSize = size("mean-size"), size("attach-size")
	if f := c.String("format"); f != "text" && f != "json" {
		errs = append(errs, fmt.Errorf("--format %q: must be text or json", f))
	}
	if err := errors.Join(errs...); err != nil {
		return o, usageError("bench: %w", err)
	}
	if err := o.Validate(); err != nil {
		return o, usageError("bench: %w", err)
	}
	return o, nil
}

// bar is a progress bar on stderr; none if that is no terminal.
type bar struct{ p *progressbar.ProgressBar }

func newBar(what string, more ...progressbar.Option) *bar {
	if !term.IsTerminal(int(os.Stderr.Fd())) {
		return &bar{}
	}
	options := append(more, progressbar.OptionSetWriter(os.Stderr), progressbar.OptionSetDescription(what),
		progressbar.OptionClearOnFinish(), progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionFullWidth())
	return &bar{progressbar.NewOptions64(-1, options...)}
}

// show draws the bar. Errors of drawing are nobody's concern.
func (b *bar) show(what string, done, total int64) {
	if b.p == nil || total <= 0 {
		return
	}
	b.p.Describe(what)
	b.p.ChangeMax64(total)
	_ = b.p.Set64(min(done, total))
}

func (b *bar) close() {
	if b.p != nil {
		_ = b.p.Clear()
	}
}
