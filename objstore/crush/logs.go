package crush

import (
	"math/bits"
	"sync"
)

// logs is the table of negLog. It is computed with integers, so that it is the same on every
// machine: ln(2^16/k), from k = 2^16 downwards, is the sum of ln(k+1)-ln(k) = 2 atanh(1/(2k+1)).
var logs = sync.OnceValue(makeLogs)

func makeLogs() *[1 << 16]uint64 {
	const dropped = 100 - 44 // the sum has 100 fraction bits, and the table 44
	two := uint128{hi: 2 << (100 - 64)}
	table := new([1 << 16]uint64)
	var sum uint128
	for k := uint64(1<<16 - 1); k >= 1; k-- {
		d := 2*k + 1
		for n, term := uint64(1), two.div(d); term != (uint128{}); n, term = n+2, term.div(d*d) {
			sum = sum.add(term.div(n))
		}
		table[k-1] = sum.hi<<(64-dropped) | sum.lo>>dropped
	}
	return table
}

type uint128 struct{ hi, lo uint64 }

func (x uint128) add(y uint128) uint128 {
	lo, carry := bits.Add64(x.lo, y.lo, 0)
	return uint128{x.hi + y.hi + carry, lo}
}

func (x uint128) div(d uint64) uint128 {
	lo, _ := bits.Div64(x.hi%d, x.lo, d)
	return uint128{x.hi / d, lo}
}
