package tuning

// GrowStack begins a short-lived goroutine that makes deep calls. The runtime would otherwise double its
// stack several times, and adjust every frame each time.
//
//go:noinline
func GrowStack() {
	var frame [12 << 10]byte
	keep(frame[:])
}

//go:noinline
func keep([]byte) {}
