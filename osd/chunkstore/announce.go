package chunkstore

import "golang.org/x/sys/unix"

// announceStep is the kernel's default read-ahead, at which it may cut a longer advice short.
const announceStep = 128 << 10

// announce has the kernel load exactly the range of a large read. Its own read-ahead would
// load megabytes of unrelated chunks as well.
func (seg *segment) announce(at int64, n int) {
	if n <= announceStep {
		return
	}
	for end := at + int64(n); at < end; at += announceStep {
		_ = unix.Fadvise(int(seg.f.Fd()), at, min(announceStep, end-at), unix.FADV_WILLNEED) // a failure only costs time
	}
}

// announceBlocks is announce for n bytes at off of a packed record, whose blocks begin at base.
func (seg *segment) announceBlocks(base int64, storedSize func(block int) int, off, n int) {
	size := 0
	for i := range blocks(off + n) {
		if i < off/blockSize {
			base += int64(storedSize(i))
		} else {
			size += storedSize(i)
		}
	}
	seg.announce(base, size)
}
