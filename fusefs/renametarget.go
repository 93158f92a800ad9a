package fusefs

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/objstore"
)

// A rename looks up its target under the mount's lock. In a large or uncached Maildir that takes a
// round trip, and the call may need its only restart for the change itself. The mount therefore
// responds that the name is absent, which the kernel does not cache. If the name exists, the store
// still replaces it or refuses, as if another host had just created it.

// errTargetSkipped ends the lookup of a rename's target.
var errTargetSkipped = errors.New("the rename looks up its target later")

// skipSlowTarget returns the context for a lookup. It ends with errTargetSkipped if the lookup is
// slow, and its thread is moving a message to that name.
func (r restarting) skipSlowTarget(ctx context.Context, thread uint32, at restart.Name) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	checked := make(chan struct{})
	timer := time.AfterFunc(sharedLockLimit, func() {
		defer close(checked)
		if r.isMoveTarget(ctx, thread, at) {
			cancel(errTargetSkipped)
		}
	})
	return ctx, func() {
		if cancel(nil); !timer.Stop() {
			<-checked
		}
	}
}

func (r restarting) isMoveTarget(ctx context.Context, thread uint32, at restart.Name) bool {
	call, ok := restart.RenameOf(ctx, thread)
	if !ok || call.Flags != 0 || path.Base(call.To) != at.Name { // with flags, the kernel's checks need the target
		return false
	}
	source, target := maildirPart(call.From), maildirPart(call.To)
	if source == "" || target == "" || source == target {
		return false
	}
	dir, err := r.fs.GetAttr(ctx, objstore.Ino(at.Dir))
	if err != nil || dir.Mode&unix.S_ISVTX != 0 { // the kernel must see the owner of a file that it replaces
		return false
	}
	named, err := r.fs.Lookup(ctx, dir.Parent, target) // the source may have the same file name
	return err == nil && named.Ino == dir.Ino
}

// maildirPart returns the name of a file's directory if that is tmp, new or cur, or else "".
func maildirPart(file string) string {
	dir, _ := path.Split(file)
	switch _, name := path.Split(strings.TrimRight(dir, "/")); name {
	case "tmp", "new", "cur":
		return name
	}
	return ""
}
