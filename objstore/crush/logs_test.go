package crush

import (
	"math/big"
	"testing"
)

// One changed entry would move data, so the table must equal that of the releases.
func TestLogsMatchReleasedTable(t *testing.T) {
	got := logs()
	for i, want := range releasedLogs() {
		if got[i] != want {
			t.Fatalf("entry %d is %d, want %d", i, got[i], want)
		}
	}
}

func releasedLogs() *[1 << 16]uint64 {
	const bitsUsed = 100 // of fraction while summing
	table := new([1 << 16]uint64)
	sum, term, part := new(big.Int), new(big.Int), new(big.Int)
	scale := new(big.Int).Lsh(big.NewInt(2), bitsUsed)
	q := new(big.Int)
	for k := 1<<16 - 1; k >= 1; k-- {
		d := int64(2*k + 1)
		q.SetInt64(d * d)
		term.Quo(scale, part.SetInt64(d))
		for n := int64(1); term.Sign() > 0; n += 2 {
			sum.Add(sum, part.Quo(term, part.SetInt64(n)))
			term.Quo(term, q)
		}
		table[k-1] = part.Rsh(sum, bitsUsed-44).Uint64()
	}
	return table
}
