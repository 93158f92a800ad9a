// Package watch finds out which accounts have inotify watches on this host.
//
// The kernel does not tell a FUSE server about watches. A [Scanner] reads them from /proc,
// at a cost that grows with the number of open descriptors. A [Tracker] avoids most scans:
// inotify_add_watch checks permissions, so an account can gain a watch only shortly after
// the mount has sent the kernel attributes from that account. Until the next such access,
// a scan that found no watch there remains valid.
//
// A scan is not atomic, and misses a descriptor that moves between processes. An account
// therefore counts as unwatched only after two scans.
package watch
