package inotify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"pillarbox/internal/core/wait"
)

// helperPool runs the helper process and hands out its threads.
type helperPool struct {
	command []string
	dev     uint64 // of the mount
	log     *slog.Logger
	idle    chan *helperThread
	threads atomic.Pointer[map[uint32]*helperThread] // by thread ID; nil without a process
}

type helperThread struct {
	id        uint32
	requests  io.Writer           // shared by all threads; each message is one Write
	responses chan helperResponse // closed when the process has exited
	replay    atomic.Pointer[replay]
}

var errHelperExited = errors.New("the inotify helper has exited")

func newHelperPool(command []string, point string, dev uint64, log *slog.Logger) *helperPool {
	return &helperPool{command: append(slices.Clone(command), point), dev: dev, log: log, idle: make(chan *helperThread, helperThreads)}
}

// run keeps a helper running until ctx ends.
func (p *helperPool) run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := p.runProcess(ctx); ctx.Err() == nil {
			p.log.Warn("the inotify helper exited; restarting it", "err", err)
			_ = wait.Sleep(ctx, time.Second) // the loop checks ctx
		}
	}
}

// runProcess runs one helper until it exits or ctx ends. It waits for the calls in progress.
func (p *helperPool) runProcess(ctx context.Context) (err error) {
	cmd := exec.Command(p.command[0], p.command[1:]...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not reach it
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var reader sync.WaitGroup
	defer func() {
		_ = in.Close() // makes the helper exit
		reader.Wait()
		err = errors.Join(err, cmd.Wait())
		p.threads.Store(nil)
	}()
	decoder := json.NewDecoder(out)
	var ids [helperThreads]uint32
	if err := decoder.Decode(&ids); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	threads := map[uint32]*helperThread{}
	for _, id := range ids {
		threads[id] = &helperThread{id: id, requests: in, responses: make(chan helperResponse, 1)}
	}
	p.threads.Store(&threads)
	for _, t := range threads {
		p.idle <- t
	}
	alive, exited := context.WithCancelCause(ctx)
	defer exited(nil)
	reader.Go(func() { exited(routeResponses(decoder, threads)) })
	<-alive.Done()
	for range threads {
		<-p.idle
	}
	return context.Cause(alive)
}

// routeResponses returns when the helper's output ends.
func routeResponses(decoder *json.Decoder, threads map[uint32]*helperThread) error {
	for {
		var response helperResponse
		if err := decoder.Decode(&response); err != nil {
			for _, t := range threads {
				close(t.responses)
			}
			return err
		}
		if t := threads[response.Thread]; t != nil {
			t.responses <- response
		}
	}
}

// call executes a request on an idle thread, whose FUSE requests then belong to rp. The
// context ends only the wait for a thread: the mount must recognize a call until it returns.
func (p *helperPool) call(ctx context.Context, request helperRequest, rp *replay) (helperResponse, error) {
	var t *helperThread
	select {
	case t = <-p.idle:
	case <-ctx.Done():
		return helperResponse{}, context.Cause(ctx)
	}
	t.replay.Store(rp)
	defer func() {
		t.replay.Store(nil)
		p.idle <- t
	}()
	request.Thread = t.id
	if err := json.NewEncoder(t.requests).Encode(request); err != nil {
		return helperResponse{}, fmt.Errorf("%w: %w", errHelperExited, err)
	}
	response, ok := <-t.responses
	if !ok {
		return response, errHelperExited
	}
	return response, nil
}

// replayOf returns the replay that a thread is executing, or nil.
func (p *helperPool) replayOf(thread uint32) *replay {
	if threads := p.threads.Load(); threads != nil {
		if t := (*threads)[thread]; t != nil {
			return t.replay.Load()
		}
	}
	return nil
}
