package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/wait"
)

// progressInterval is the time between two lines about a long command.
const progressInterval = 10 * time.Second

// progress reports the steps of a long command on stderr: as a bar on a terminal, and
// otherwise as sentences. These continue while a step hangs, so that a log shows where.
type progress struct {
	bar    *bar
	stderr io.Writer
	began  time.Time
	stop   context.CancelFunc
	logger sync.WaitGroup

	mu          sync.Mutex // guards the rest
	step        string
	done, total int64
}

// startProgress shows the first step on a terminal. A log gets its first line after progressInterval.
func startProgress(stderr io.Writer, step string) *progress {
	ctx, stop := context.WithCancel(context.Background())
	// The steps count different things, and none counts all of its work, so their rate predicts no end.
	p := &progress{bar: newBar(step, progressbar.OptionSetPredictTime(false)), stderr: stderr, began: time.Now(), stop: stop}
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
	step = terminal.Escape(step) // it may have a path
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step, p.done, p.total = step, done, total
	p.bar.show(step, done, total+1) // a bar that was full once would not draw the next step
}

// logStep prints the current step, unless a bar shows it.
func (p *progress) logStep() {
	p.mu.Lock()
	step, done, total, drawn := p.step, p.done, p.total, p.bar.p != nil
	p.mu.Unlock()
	if drawn {
		return
	}
	if total > 0 {
		step += fmt.Sprintf(": %.1f%%", float64(1000*min(done, total)/total)/10) // rounded down, so that 100 means all
	}
	_, _ = fmt.Fprintf(p.stderr, "%s (running for %v)\n", step, time.Since(p.began).Round(time.Second))
}

func (p *progress) close() {
	p.stop()
	p.logger.Wait()
	p.bar.close()
}
