package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Long marks a test that runs in `make test-full` but not in CI.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: run make test-full")
	}
}

// Scale chooses a size or a number of rounds: short for `make test` and CI, full otherwise.
func Scale[T ~int | ~int64 | ~uint64](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}

const soakEnv = "PILLARBOX_TEST_SOAK"

// Soak chooses usual, unless PILLARBOX_TEST_SOAK is 1, as in `make soak`. The usual
// size must cross every threshold that the test is about.
func Soak[T ~int | ~int64 | ~uint64](usual, soak T) T {
	if os.Getenv(soakEnv) == "1" {
		return soak
	}
	return usual
}

const seedEnv = "PILLARBOX_TEST_SEED"

// Seed returns the seed of a randomized test and logs it. The seed is fixed
// unless PILLARBOX_TEST_SEED holds another number, or "random" for a fresh one.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(1)
	switch s := os.Getenv(seedEnv); s {
	case "":
	case "random":
		seed = rand.Uint64()
	default:
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("%s must be a number or \"random\": %v", seedEnv, err)
		}
	}
	t.Logf("repeat with %s=%d", seedEnv, seed)
	return seed
}

// Rand returns a generator seeded by Seed.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Seed(t), 0))
}
