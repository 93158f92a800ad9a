package sim

import (
	"encoding/binary"
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// stream returns the random numbers of one actor. Each actor has its own, so that the
// order in which goroutines run does not change their choices.
func stream(seed uint64, actor string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(actor)) // never fails
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func chance(r *rand.Rand, p float64) bool { return r.Float64() < p }

// upTo returns a duration from 0 to one of the limits.
func upTo(r *rand.Rand, limits ...time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(pick(r, limits...)) + 1))
}

// content returns bytes that no other call returns, and that compress in half of the calls.
func content(r *rand.Rand, size int) []byte {
	b, mask := make([]byte, 0, size+8), pick(r, ^uint64(0), 0x0303030303030303)
	for b = binary.LittleEndian.AppendUint64(b, r.Uint64()); len(b) < size; {
		b = binary.LittleEndian.AppendUint64(b, r.Uint64()&mask)
	}
	return b[:size]
}
