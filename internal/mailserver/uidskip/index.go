package uidskip

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
)

// The parts of the index format of Dovecot 2.3 and 2.4 that concern the next UID.
const (
	logVersion, indexVersion = maildir.IndexLogVersion, 7
	logHeaderSize            = 24 // at least
	nextUIDOffset            = 28 // in the header of the index

	typeAppend, typeHeaderUpdate, typeBoundary = maildir.IndexAppend, maildir.HeaderUpdate, 0x80000
)

// errNeedsDovecot means that only doveadm can finish a folder.
var errNeedsDovecot = errors.New("the folder needs Dovecot")

var errIndexElsewhere = errors.New("the folder has no index beside its mail")

// nextInLog returns the next UID that a transaction log implies. It fails unless the log ends with a whole transaction.
func nextInLog(log []byte) (next uint64, _ error) {
	order := binary.NativeEndian
	if len(log) < logHeaderSize || log[0] != logVersion {
		return 0, errNeedsDovecot
	}
	end, transactionEnd := int(order.Uint16(log[2:])), 0
	for r := range maildir.IndexRecords(log) {
		switch body := r.Body; {
		case r.Type == typeBoundary && len(body) >= 4:
			transactionEnd = end + int(order.Uint32(body))
		case r.Type == typeAppend:
			for ; len(body) >= 8; body = body[8:] {
				next = max(next, uint64(order.Uint32(body))+1)
			}
		case r.Type == typeHeaderUpdate:
			for len(body) >= 4 {
				offset, size := int(order.Uint16(body)), int(order.Uint16(body[2:]))
				if at := 4 + nextUIDOffset - offset; offset <= nextUIDOffset && at <= size && at+4 <= len(body) {
					next = max(next, uint64(order.Uint32(body[at:])))
				}
				body = body[min(len(body), 4+(size+3)&^3):]
			}
		}
		end = r.End
	}
	if end != len(log) || transactionEnd > end {
		return 0, errNeedsDovecot
	}
	return next, nil
}

// nextUIDRecord is what 'doveadm mailbox update --min-next-uid' appends to the log.
func nextUIDRecord(next uint32) []byte {
	return maildir.HeaderRecord(maildir.External, nextUIDOffset, next)
}

func nextInIndex(account *os.Root, dir string) (uint64, error) {
	f, err := account.OpenFile(path.Join(dir, maildir.IndexFile), unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) { // the log has everything
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	header, err := io.ReadAll(io.NewSectionReader(f, 0, nextUIDOffset+4))
	if err := errors.Join(err, f.Close()); err != nil {
		return 0, err
	}
	if len(header) < nextUIDOffset+4 || header[0] != indexVersion {
		return 0, errNeedsDovecot
	}
	return uint64(binary.NativeEndian.Uint32(header[nextUIDOffset:])), nil
}

// skipInIndex raises the next UID of a dbox folder, also while Dovecot is stopped or out of reach.
// If Dovecot has used the folder since the restore, it must also renumber the new messages.
func skipInIndex(ctx context.Context, account *os.Root, dir string, opt Options) (err error) {
	name := path.Join(dir, maildir.IndexLogFile)
	f, err := account.OpenFile(name, unix.O_RDWR|unix.O_APPEND|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return errIndexElsewhere
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := lockLog(ctx, f); err != nil {
		return err
	}
	locked, err := f.Stat()
	if err != nil {
		return err
	}
	if named, err := account.Stat(name); err != nil || !os.SameFile(locked, named) { // Dovecot has begun a new log
		return errNeedsDovecot
	}
	if err := raiseInLog(account, dir, f, opt); err != nil {
		return err
	}
	if !locked.ModTime().Before(opt.Since) {
		return errNeedsDovecot
	}
	return account.Chtimes(name, time.Time{}, locked.ModTime()) // so that a repeated run needs no Dovecot either
}

func raiseInLog(account *os.Root, dir string, log *os.File, opt Options) error {
	text, err := io.ReadAll(io.NewSectionReader(log, 0, maxListBytes))
	if err != nil {
		return err
	}
	logged, err := nextInLog(text)
	if err != nil {
		return err
	}
	indexed, err := nextInIndex(account, dir)
	if err != nil || opt.isRaised(max(logged, indexed)) {
		return err
	}
	next, err := raise(max(logged, indexed), opt.Since)
	if err != nil {
		return err
	}
	if _, err := log.Write(nextUIDRecord(uint32(next))); err != nil {
		return err
	}
	return log.Sync()
}

// lockLog takes Dovecot's default kind of lock.
func lockLog(ctx context.Context, f *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, maildir.StaleLockAge)
	defer cancel()
	for {
		err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
		if !errors.Is(err, unix.EAGAIN) || wait.Sleep(ctx, 50*time.Millisecond) != nil {
			return os.NewSyscallError("lock the index", err)
		}
	}
}
