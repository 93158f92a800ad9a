//go:build !sim

package simsync

import "sync"

// Mutex is a mutual exclusion lock that may be held while time passes.
type Mutex = sync.Mutex

// RWMutex is a reader/writer lock that may be held while time passes.
type RWMutex = sync.RWMutex
