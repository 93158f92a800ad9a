package watch

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// Result lists the watches that a scan has found.
type Result struct {
	Inodes   map[objstore.VolumeID][]objstore.Ino
	Complete bool          // false if some processes are not visible, so that any inode may be watched
	CPUTime  time.Duration // the cost of the scan
}

// Scanner reads the inotify watches on one file system from /proc. It skips the processes
// that have used no CPU time since its previous scan. It is safe for concurrent use.
type Scanner struct {
	device uint64 // in the kernel's encoding, which differs from that of stat(2)

	mu        sync.Mutex
	processes map[int]process // by PID
	buffer    bytes.Buffer
}

// process is the cached result for one process.
type process struct {
	cpuTime time.Duration
	expires time.Time
	inodes  []objstore.Ino
}

const (
	// initialNamespace is the PID namespace that contains all processes.
	initialNamespace = "pid:[4026531836]"
	// cacheTime limits the use of a cached result. A sleeping process can gain a watch from
	// another process that shares its descriptor.
	cacheTime = 2 * time.Minute
)

// NewScanner returns a scanner for the file system with the given st_dev.
func NewScanner(dev uint64) *Scanner {
	return &Scanner{device: uint64(unix.Major(dev))<<20 | uint64(unix.Minor(dev))}
}

// Scan lists the current watches. It can miss a descriptor that moves between processes.
func (s *Scanner) Scan() Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, _ := readClock(unix.CLOCK_THREAD_CPUTIME_ID)
	result := Result{Inodes: map[objstore.VolumeID][]objstore.Ino{}, Complete: s.update() == nil}
	for _, p := range s.processes {
		for _, ino := range p.inodes {
			result.Inodes[ino.Volume()] = append(result.Inodes[ino.Volume()], ino)
		}
	}
	after, _ := readClock(unix.CLOCK_THREAD_CPUTIME_ID)
	result.CPUTime = after - before
	return result
}

// ScanTwice merges two scans, and so finds a descriptor that moves during one of them.
func (s *Scanner) ScanTwice() Result {
	first, result := s.Scan(), s.Scan()
	for vol, inodes := range first.Inodes {
		inodes = append(inodes, result.Inodes[vol]...)
		slices.Sort(inodes)
		result.Inodes[vol] = slices.Compact(inodes)
	}
	result.Complete = result.Complete && first.Complete
	result.CPUTime += first.CPUTime
	return result
}

func (s *Scanner) update() error {
	namespace, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		return err
	}
	if namespace != initialNamespace {
		return fmt.Errorf("processes outside %s are not visible", namespace)
	}
	proc, names, err := openAndList("/proc")
	if err != nil {
		return err
	}
	_ = proc.Close() // read-only
	now, processes := time.Now(), make(map[int]process, len(s.processes))
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		// The clock is read first, so that a change during the scan invalidates the result.
		cpuTime, known := readClock(processClock(pid))
		p, cached := s.processes[pid]
		if !cached || !known || p.cpuTime != cpuTime || now.After(p.expires) {
			spread := cacheTime * time.Duration(pid%64) / 64 // results must not all expire in one scan
			p = process{cpuTime: cpuTime, expires: now.Add(cacheTime + spread)}
			if p.inodes, err = s.readProcess("/proc/" + name); err != nil && !vanished(err) {
				return err
			}
		}
		processes[pid] = p
	}
	s.processes = processes
	return nil
}

// readProcess returns the inodes that the process with the given /proc directory watches.
func (s *Scanner) readProcess(dir string) (inodes []objstore.Ino, _ error) {
	table, descriptors, err := openAndList(dir + "/fd")
	if err != nil {
		return nil, err
	}
	defer func() { _ = table.Close() }() // read-only
	const inotify = "anon_inode:inotify"
	var target [len(inotify) + 1]byte
	tableFD := int(table.Fd())
	for _, fd := range descriptors {
		if n, err := unix.Readlinkat(tableFD, fd, target[:]); err != nil || string(target[:n]) != inotify {
			continue
		}
		info, err := s.readFile(dir + "/fdinfo/" + fd)
		if err == nil {
			inodes, err = appendWatches(inodes, info, s.device)
		}
		if err != nil && !vanished(err) {
			return nil, err
		}
	}
	return inodes, nil
}

// readFile returns data that is valid until the next call.
func (s *Scanner) readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	s.buffer.Reset()
	_, err = s.buffer.ReadFrom(f)
	return s.buffer.Bytes(), errors.Join(err, f.Close())
}

// appendWatches parses the fdinfo of an inotify descriptor.
func appendWatches(inodes []objstore.Ino, info []byte, device uint64) ([]objstore.Ino, error) {
	for line := range bytes.Lines(info) {
		if !bytes.HasPrefix(line, []byte("inotify ")) {
			continue
		}
		ino, inoErr := hexField(line, " ino:")
		dev, devErr := hexField(line, " sdev:")
		if err := errors.Join(inoErr, devErr); err != nil {
			return nil, fmt.Errorf("parse inotify watch %q: %w", line, err)
		}
		if dev == device {
			inodes = append(inodes, objstore.Ino(ino))
		}
	}
	return inodes, nil
}

func hexField(line []byte, key string) (uint64, error) {
	_, value, _ := bytes.Cut(line, []byte(key))
	value, _, _ = bytes.Cut(value, []byte(" "))
	return strconv.ParseUint(string(value), 16, 64)
}

func openAndList(path string) (*os.File, []string, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, nil, errors.Join(err, dir.Close())
	}
	return dir, names, nil
}

// vanished reports whether the process has exited or closed the descriptor.
func vanished(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) }

// processClock is clock_getcpuclockid(3).
func processClock(pid int) int32 {
	const schedulerClock = 2 // CPUCLOCK_SCHED
	return int32(^pid)<<3 | schedulerClock
}

func readClock(clock int32) (_ time.Duration, ok bool) {
	var ts unix.Timespec
	err := unix.ClockGettime(clock, &ts)
	return time.Duration(ts.Nano()), err == nil
}
