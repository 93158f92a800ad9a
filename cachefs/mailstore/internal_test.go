package mailstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// DeliverWithPause runs the steps of Deliver, and calls pause before the last one.
func (s *Store) DeliverWithPause(ctx context.Context, maildir string, pause func()) error {
	parent, base, err := s.resolveParent(ctx, maildir)
	if err != nil {
		return err
	}
	u, err := s.beginMessage(ctx, parent, base, "", nil)
	if err != nil {
		return err
	}
	defer s.release(u.handle)
	if err := u.fill(strings.NewReader("Subject: a\n")); err != nil {
		return err
	}
	pause()
	return pathError("deliver", maildir, s.publishMessage(ctx, u, messageName(time.Now(), "host", u.size)))
}

// ExecutedLocally counts the changes that the client has executed under a delegation.
func (s *Store) ExecutedLocally() uint64 { return s.stack.Client.Stats().Made }

// HasDelegation reports whether the client has the delegation of a name's account.
func (s *Store) HasDelegation(ctx context.Context, name string) (bool, error) {
	at, err := s.resolve(ctx, name)
	return err == nil && s.stack.Client.Loan(at.ino().Volume()) != 0, err
}

func FuzzNames(f *testing.F) {
	for _, seed := range []string{"", ".", "..", "a/b", "/a", "a/", "a/../b", "a\x00", "a.b", "INBOX", "h:2,S", strings.Repeat("x", 255)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		elems, err := splitName(text)
		for _, elem := range elems {
			if objstore.CheckName(elem) != nil {
				t.Errorf("name %q has the element %q", text, elem)
			}
		}
		if utf8.ValidString(text) && len(text) <= objstore.MaxName && !strings.Contains(text, "\x00") && fs.ValidPath(text) != (err == nil) {
			t.Errorf("name %q: got %v, but fs.ValidPath disagrees", text, err)
		}
		if dir, _ := folderDir(text); dir != "" && objstore.CheckName(dir) != nil {
			t.Errorf("folder %q has the directory %q", text, dir)
		}
		name := messageName(time.Unix(1e9, 0), text, 7)
		if objstore.CheckName(name) != nil || strings.Contains(name, ":") || strings.Count(name, ",") != 1 {
			t.Errorf("host %q gives the message name %q", text, name)
		}
	})
}

func TestTemporaryErrors(t *testing.T) {
	for _, c := range []struct{ cause, want error }{
		{objstore.NoSpace, syscall.ENOSPC},
		{objstore.NoKey, ErrNoKey},
		{objstore.Corrupt, syscall.EIO},
		{fmt.Errorf("%w: %w", cachefs.ErrLost, objstore.Fenced), ErrLost},
		{errors.New("unknown"), ErrTemporary},
		{errors.Join(objstore.NotFound, objstore.Unavailable), ErrTemporary},
		{fmt.Errorf("%w: %w", objstore.Unavailable, context.DeadlineExceeded), context.DeadlineExceeded},
		{dataError(objstore.NotFound), ErrTemporary},
		{dataError(objstore.NotPermitted), ErrTemporary},
		{dataError(fs.ErrNotExist), ErrTemporary},
	} {
		err := pathError("put", "name", c.cause)
		if !errors.Is(err, ErrTemporary) || !errors.Is(err, c.want) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			t.Errorf("%v: got %v, want a temporary error that matches %v", c.cause, err, c.want)
		}
	}
}
