// Package job runs the work that outlives a request, and records it in a directory.
//
// A job's record is written before it starts and after it ends. A record that is still
// running when the directory is opened therefore belongs to an interrupted job. Jobs are
// not resumed: each is a command that its owner can repeat.
package job

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// The limits.
const (
	Lifetime    = 24 * time.Hour // of an ended job and its files
	maxPerOwner = 4              // unfinished jobs
	maxAtOnce   = 8              // the others wait
	maxKept     = 500            // ended jobs of one owner
)

// The refusals of Start.
var (
	ErrBusy    = errors.New("another job is changing this account; wait until it has ended")
	ErrTooMany = fmt.Errorf("this token has %d running jobs; wait until one has ended", maxPerOwner)
)

// State is the stage of a job.
type State string

// The states.
const (
	Running     State = "running"
	Done        State = "done"
	Failed      State = "failed"
	Interrupted State = "interrupted"
)

const interruption = "the dashboard stopped during this job, so a part of it may be done; repeat the request"

// Spec describes a job.
type Spec struct {
	Kind    string `json:"kind"`
	Account string `json:"account"`
	Owner   string `json:"owner"` // only this one gets to see the job

	// Changes means that the job changes the account. Only one such job runs in it at a time.
	Changes bool `json:"-"`
	// Request is deeply equal for two jobs if the second only repeats the first. Start then returns the first while it runs.
	Request any `json:"-"`
}

// Job is the progress or the outcome of some work.
type Job[R any] struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Spec
	State   State     `json:"state"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	Error   string    `json:"error,omitempty"`
	Result  R         `json:"result"` // a failed job may have one too

	Done, Total int64 `json:"-"`

	ended chan struct{}
}

// Run is what a job's function gets.
type Run struct {
	ID       string
	Dir      string // for its files
	Progress func(done, total int64)
}

// Runner has the jobs of one directory. It is safe for concurrent use.
type Runner[R any] struct {
	dir   records[R]
	log   *slog.Logger
	ctx   context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup
	slots chan struct{}

	mu   sync.Mutex
	jobs []*Job[R] // oldest first
}

// Open reads the earlier jobs. The caller must have locked the directory.
func Open[R any](ctx context.Context, dir string, log *slog.Logger) (*Runner[R], error) {
	r := &Runner[R]{dir: records[R](dir), log: log, slots: make(chan struct{}, maxAtOnce)}
	jobs, err := r.dir.load(log)
	if err != nil {
		return nil, fmt.Errorf("read the jobs: %w", err)
	}
	r.jobs = jobs
	r.ctx, r.stop = context.WithCancel(ctx)
	r.tasks.Go(func() {
		for r.expire(); wait.Sleep(r.ctx, time.Minute) == nil; {
			r.expire()
		}
	})
	return r, nil
}

// Close interrupts the running jobs, and waits for them.
func (r *Runner[R]) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.tasks.Wait()
}

// Start runs fn in the background.
func (r *Runner[R]) Start(spec Spec, fn func(context.Context, Run) (R, error)) (Job[R], error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return Job[R]{}, objstore.Unavailable.Errorf("the dashboard is stopping")
	}
	own := 0
	for _, j := range r.jobs {
		switch {
		case j.State != Running:
		case reflect.DeepEqual(j.Spec, spec):
			return *j, nil
		case j.Account == spec.Account && j.Changes && spec.Changes:
			return Job[R]{}, ErrBusy
		case j.Owner == spec.Owner:
			own++
		}
	}
	if own >= maxPerOwner {
		return Job[R]{}, ErrTooMany
	}
	j := &Job[R]{Format: format, ID: rand.Text(), Spec: spec, State: Running, Started: time.Now(), ended: make(chan struct{})}
	if err := r.dir.save(j); err != nil {
		return Job[R]{}, fmt.Errorf("record the job: %w", err)
	}
	r.jobs = append(r.jobs, j)
	r.tasks.Go(func() { r.run(j, fn) })
	return *j, nil
}

func (r *Runner[R]) run(j *Job[R], fn func(context.Context, Run) (R, error)) {
	var result R
	var err error
	select {
	case r.slots <- struct{}{}:
		result, err = fn(r.ctx, Run{ID: j.ID, Dir: r.Dir(j.ID), Progress: func(done, total int64) {
			r.mu.Lock()
			defer r.mu.Unlock()
			j.Done, j.Total = done, total
		}})
		<-r.slots
	case <-r.ctx.Done():
		err = r.ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	j.Result, j.Ended = result, time.Now()
	switch {
	case err == nil:
		j.State = Done
	case r.ctx.Err() != nil:
		j.State, j.Error = Interrupted, interruption
	default:
		j.State, j.Error = Failed, err.Error()
	}
	if err := r.dir.save(j); err != nil {
		r.log.Error("cannot record the end of a job; after a restart, it counts as interrupted", "job", j.ID, "err", err)
	}
	close(j.ended)
}

// Dir returns the directory with a job's files.
func (r *Runner[R]) Dir(id string) string { return r.dir.of(id) }

// IsChanging reports whether a running job changes an account that the function selects.
func (r *Runner[R]) IsChanging(selects func(account string) bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.jobs, func(j *Job[R]) bool { return j.State == Running && j.Changes && selects(j.Account) })
}

// List returns an owner's jobs, the newest first.
func (r *Runner[R]) List(owner string) (jobs []Job[R]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range slices.Backward(r.jobs) {
		if j.Owner == owner {
			jobs = append(jobs, *j)
		}
	}
	return jobs
}

// All returns the jobs of every owner.
func (r *Runner[R]) All() (jobs []Job[R]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.jobs {
		jobs = append(jobs, *j)
	}
	return jobs
}

// find needs the lock. Its error is the same for another owner's job as for a missing one.
func (r *Runner[R]) find(owner, id string) (*Job[R], error) {
	i := slices.IndexFunc(r.jobs, func(j *Job[R]) bool { return j.ID == id && j.Owner == owner })
	if i < 0 {
		return nil, objstore.NotFound.Errorf("this token has no such job on this server; a job is kept for %.0f hours", Lifetime.Hours())
	}
	return r.jobs[i], nil
}

// Await returns a job when it has ended, or after some time.
func (r *Runner[R]) Await(ctx context.Context, owner, id string, limit time.Duration) (Job[R], error) {
	r.mu.Lock()
	j, err := r.find(owner, id)
	r.mu.Unlock()
	if err != nil {
		return Job[R]{}, err
	}
	select {
	case <-j.ended:
	case <-ctx.Done():
	case <-time.After(limit):
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return *j, nil
}

// Remove deletes an ended job with its files.
func (r *Runner[R]) Remove(owner, id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	j, err := r.find(owner, id)
	if err != nil {
		return err
	}
	if j.State == Running {
		return objstore.Exist.Errorf("the job is running; wait until it has ended")
	}
	if err := r.dir.remove(id); err != nil {
		return err
	}
	r.jobs = slices.DeleteFunc(r.jobs, func(other *Job[R]) bool { return other == j })
	return nil
}

func (r *Runner[R]) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := map[string]int{} // by owner
	for _, j := range r.jobs {
		left[j.Owner]++
	}
	r.jobs = slices.DeleteFunc(r.jobs, func(j *Job[R]) bool {
		isDue := time.Since(j.Ended) > Lifetime || left[j.Owner] > maxKept
		if j.State == Running || !isDue {
			return false
		}
		if err := r.dir.remove(j.ID); err != nil {
			r.log.Warn("cannot delete an old job", "job", j.ID, "err", err)
			return false
		}
		left[j.Owner]--
		return true
	})
}
