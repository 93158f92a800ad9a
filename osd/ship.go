package osd

import "pillarbox/osd/wal"

// KeepLog says that the log from a position on will be read.
func (o *OSD) KeepLog(from uint64) { o.eng.WAL().Keep(wal.LSN(from)) }

// HoldLog retains the log from a position on for one backup, independently of KeepLog.
func (o *OSD) HoldLog(from uint64) (release func()) { return o.eng.WAL().Hold(wal.LSN(from)) }

// LoggedTo is how far the log is durable.
func (o *OSD) LoggedTo() uint64 { return uint64(o.eng.WAL().Synced()) }

// Settled is closed when what the last run left behind is cleared up.
func (o *OSD) Settled() <-chan struct{} { return o.settled }
