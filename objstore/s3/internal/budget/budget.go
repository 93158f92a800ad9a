// Package budget bounds the memory of the gateway's requests. Code that keeps memory in
// proportion to a client's input, or to a listing, reserves an estimate through the request's
// context first. A context without an account, such as that of lifecycle rules, has no limit.
package budget

import (
	"context"
	"errors"
	"io"
	"sync"
)

// ErrExhausted means that the client should retry later.
var ErrExhausted = errors.New("too many requests are in progress")

// Pool is the memory that all requests share. One user can take two thirds of it, and all
// anonymous clients a quarter. A user's only request can exceed that share.
type Pool struct {
	buffers [bufferSizes]sync.Pool // of *[]byte

	size int

	mu     sync.Mutex
	used   int
	byUser map[string]int
}

// NewPool returns a pool of size bytes.
func NewPool(size int) *Pool { return &Pool{size: size, byUser: map[string]int{}} }

// account holds the reservations of one request. The pool's mutex guards it.
type account struct {
	pool *Pool
	user string
	held int
}

type accountKey struct{}

// Open returns the context of an anonymous request, and a function that frees its reservations.
func (p *Pool) Open(ctx context.Context) (_ context.Context, free func()) {
	a := &account{pool: p}
	return context.WithValue(ctx, accountKey{}, a), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		a.add(-a.held)
	}
}

func (a *account) add(n int) {
	p := a.pool
	a.held, p.used = a.held+n, p.used+n
	if p.byUser[a.user] += n; p.byUser[a.user] == 0 {
		delete(p.byUser, a.user)
	}
}

func (a *account) fits(n int) bool {
	p := a.pool
	share, taken := p.size*2/3, p.byUser[a.user]
	if a.user == "" {
		share = p.size / 4
	}
	return p.used+n <= p.size && (taken+n <= share || taken == a.held && a.user != "")
}

// update calls fn under the pool's mutex, if ctx has an account.
func update(ctx context.Context, fn func(*account)) {
	if a, ok := ctx.Value(accountKey{}).(*account); ok {
		a.pool.mu.Lock()
		defer a.pool.mu.Unlock()
		fn(a)
	}
}

// Assign charges a request to a user.
func Assign(ctx context.Context, user string) {
	update(ctx, func(a *account) {
		held := a.held
		a.add(-held)
		a.user = user
		a.add(held)
	})
}

// Reserve takes n bytes until Release, or until the request ends.
func Reserve(ctx context.Context, n int) (err error) {
	update(ctx, func(a *account) {
		if err = ErrExhausted; a.fits(n) {
			a.add(n)
			err = nil
		}
	})
	return err
}

// Release returns n reserved bytes.
func Release(ctx context.Context, n int) { update(ctx, func(a *account) { a.add(-n) }) }

// Buffers of more than bufferStep bytes are reused, in up to bufferSizes multiples of it.
const (
	bufferStep  = 64 << 10
	bufferSizes = 8
)

// Buffer reserves n bytes and returns them. They may hold the data of an earlier request.
func Buffer(ctx context.Context, n int) (_ []byte, release func(), _ error) {
	steps := (n + bufferStep - 1) / bufferStep
	var free *sync.Pool
	size := n
	if steps > 1 && steps <= bufferSizes {
		update(ctx, func(a *account) { free, size = &a.pool.buffers[steps-1], steps*bufferStep })
	}
	if err := Reserve(ctx, size); err != nil {
		return nil, nil, err
	}
	if free == nil {
		return make([]byte, n), func() { Release(ctx, size) }, nil
	}
	b, _ := free.Get().(*[]byte)
	if b == nil {
		b = new(make([]byte, size))
	}
	return (*b)[:n], func() { free.Put(b); Release(ctx, size) }, nil
}

// parseFactor is the memory that one byte of a document takes: read, parsed and quoted in the response.
const parseFactor = 6

// Document returns a reader that reserves memory for a document as it arrives.
func Document(ctx context.Context, r io.Reader) io.Reader { return document{ctx, r} }

type document struct {
	ctx context.Context
	r   io.Reader
}

func (d document) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	if err := Reserve(d.ctx, n*parseFactor); err != nil {
		return 0, err
	}
	return n, err
}
