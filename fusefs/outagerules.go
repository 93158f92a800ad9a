package fusefs

import (
	"syscall"

	"pillarbox/objstore"
)

// outageRule says how a kind of request reports an outage, a fence or a lost change.
type outageRule struct {
	// errno replaces the error's own errno, unless it is EIO.
	errno syscall.Errno
	// awaitsKey extends the rule to an encryption key that is missing, but not destroyed.
	awaitsKey bool
	// sparesSession keeps an outage from ending a Dovecot session. Perhaps only one message's data
	// pool is unavailable, and Dovecot reports that.
	sparesSession bool
}

func (r outageRule) defersMail() bool { return r.errno == syscall.EAGAIN || r.errno == syscall.ESTALE }

// endsSession reports whether a failure may end a Dovecot session. A request that has waited for uncommitted
// changes is Fenced if the outage outlasts their lease. That fails the refresh of a folder too.
func (r outageRule) endsSession(k objstore.Kind) bool {
	return (k == objstore.Unavailable || k == objstore.Fenced) && !r.sparesSession
}

// outageRules has a row for each kind of request. Postfix bounces a message at EIO, and defers it at
// EAGAIN or ESTALE. It judges by the last errno, so every request of a delivery counts, including
// the path lookup and the ftruncate after a failure.
var outageRules = [ops]outageRule{
	// The requests of a delivery to a Maildir.
	opLookup:   {errno: syscall.EAGAIN, awaitsKey: true},
	opGetAttr:  {errno: syscall.EAGAIN, awaitsKey: true},
	opSetAttr:  {errno: syscall.EAGAIN, awaitsKey: true},
	opGetXattr: {errno: syscall.EAGAIN, awaitsKey: true},
	opReadlink: {errno: syscall.EAGAIN, awaitsKey: true},
	opCreate:   {errno: syscall.EAGAIN, awaitsKey: true},
	opTmpfile:  {errno: syscall.EAGAIN, awaitsKey: true},
	opMkdir:    {errno: syscall.EAGAIN, awaitsKey: true},
	opLink:     {errno: syscall.EAGAIN, awaitsKey: true},
	opRename:   {errno: syscall.EAGAIN, awaitsKey: true},
	opUnlink:   {errno: syscall.EAGAIN, awaitsKey: true},
	opFsyncDir: {errno: syscall.EAGAIN, awaitsKey: true},
	opFsync:    {errno: syscall.EAGAIN, awaitsKey: true, sparesSession: true},
	opFlush:    {errno: syscall.EAGAIN, awaitsKey: true, sparesSession: true},

	// A delivery to an mbox also opens a file. The remaining changes of names follow the same rule.
	opOpen:    {errno: syscall.EAGAIN},
	opMknod:   {errno: syscall.EAGAIN},
	opSymlink: {errno: syscall.EAGAIN},
	opRmdir:   {errno: syscall.EAGAIN},

	// EAGAIN would mean that the descriptor does not block, or that the file is locked.
	opWrite:     {errno: syscall.ESTALE, awaitsKey: true, sparesSession: true},
	opFallocate: {errno: syscall.ESTALE},
	opCopy:      {errno: syscall.ESTALE},
	opGetLk:     {errno: syscall.ESTALE},
	opSetLk:     {errno: syscall.ESTALE},
	opSetLkw:    {errno: syscall.ESTALE},

	// Dovecot would take ESTALE for a deleted file.
	opRead:        {errno: syscall.EIO, sparesSession: true},
	opLseek:       {errno: syscall.EIO},
	opOpenDir:     {errno: syscall.EIO},
	opReadDir:     {errno: syscall.EIO},
	opReadDirPlus: {errno: syscall.EIO},

	// No delivery depends on these.
	opRelease:     {errno: syscall.EIO},
	opListXattr:   {errno: syscall.EIO},
	opSetXattr:    {errno: syscall.EIO},
	opRemoveXattr: {errno: syscall.EIO},
	opStatFs:      {errno: syscall.EIO},
}
