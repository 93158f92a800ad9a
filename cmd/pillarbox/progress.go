package main

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
)

// progressInterval is the time between two log entries about a long command.
const progressInterval = 10 * time.Second

// progress reports the steps of a long command on stderr: as a bar on a terminal, and
// otherwise as log entries. These continue while a step hangs, so that the log shows where.
type progress struct {
	bar    *bar
	log    *slog.Logger
	began  time.Time
	stop   context.CancelFunc
	logger sync.WaitGroup

	mu          sync.Mutex // guards the rest
	step        string
	done, total int64
}

// startProgress shows the first step on a terminal. A log gets its first entry after progressInterval.
func startProgress(stderr io.Writer, step string) *progress {
	ctx, stop := context.WithCancel(context.Background())
	p := &progress{bar: newBar(step), log: slog.New(slog.NewTextHandler(stderr, nil)), began: time.Now(), stop: stop}
	p.show(step, 0, 0)
	p.logger.Go(func() {
		for range wait.Ticks(ctx, progressInterval) {
			p.logStep()
		}
	})
	return p
}

// show sets the current step. A total of 0 means that it is unknown.
func (p *progress) show(step string, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step, p.done, p.total = step, done, total
	p.bar.show(step, done, total+1) // a bar that was full once would not draw the next step
}

// logStep logs the current step, unless a bar shows it.
func (p *progress) logStep() {
	p.mu.Lock()
	step, log, drawn := p.step, p.log, p.bar.p != nil
	if p.total > 0 {
		log = log.With("done", p.done, "total", p.total)
	}
	p.mu.Unlock()
	if !drawn {
		log.Info(step, "elapsed", time.Since(p.began).Round(time.Second))
	}
}

func (p *progress) close() {
	p.stop()
	p.logger.Wait()
	p.bar.close()
}
