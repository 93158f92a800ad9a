// Package simsync provides the locks that a goroutine may hold while it sleeps, syncs
// a file or waits for the network.
//
// They are those of package sync, unless the build tag sim is set. In a testing/synctest
// bubble, time stands still while any goroutine waits for a sync.Mutex, so the holder's
// timer would never fire. With the tag, the locks wait on a sync.Cond, which lets time pass.
package simsync
