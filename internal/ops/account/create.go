package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/quota"
)

// Owner is the system user of a home.
type Owner struct{ UID, GID uint32 }

// ParseOwner takes USER or USER:GROUP, as names or numbers.
func ParseOwner(text string) (*Owner, error) {
	uid, gid, hasGroup := strings.Cut(text, ":")
	u, err := user.Lookup(uid)
	if err != nil {
		u, err = user.LookupId(uid)
	}
	if err == nil {
		uid = u.Uid
	}
	if err == nil && !hasGroup {
		gid = u.Gid
	} else if g, err := user.LookupGroup(gid); err == nil {
		gid = g.Gid
	}
	userID, userErr := strconv.ParseUint(uid, 10, 31)
	groupID, groupErr := strconv.ParseUint(gid, 10, 31)
	if userErr != nil || groupErr != nil {
		return nil, fault.Usage.Errorf("owner %q: must be a user of this host, or USER:GROUP as names or numbers", text)
	}
	return &Owner{uint32(userID), uint32(groupID)}, nil
}

// CreateOptions configure Create.
type CreateOptions struct {
	Limits
	Owner   *Owner // nil asks Dovecot, and then takes the owner of the directory above
	Confirm Confirm
}

// Created is the outcome of Create.
type Created struct {
	quota.Entry
	IsNew bool `json:"created"` // false if the account existed
}

// Create makes an account's home, and the missing directories above it. An existing account keeps its mail
// and its owner, and only gets the limits.
//
// A new directory belongs to root until it has its quota, so a delivery in between is deferred.
// After an interruption, the next call finds that directory empty, and completes it.
func (s Store) Create(ctx context.Context, n Name, opt CreateOptions) (Created, error) {
	if err := s.CheckDepth(n); err != nil {
		return Created{}, err
	}
	dir, err := s.open(n)
	if err != nil && !errors.Is(err, objstore.NotFound) {
		return Created{}, err
	}
	if err == nil {
		defer closeDir(dir)
		if unfinished, err := isUnfinished(dir); err != nil {
			return Created{}, err
		} else if !unfinished {
			e, err := s.limit(ctx, dir, opt)
			return Created{Entry: e}, err
		}
	}
	if err := n.checkNew(); err != nil {
		return Created{}, err
	}
	if opt.Owner == nil {
		if opt.Owner, err = s.ownerOfNew(ctx, n); err != nil {
			return Created{}, err
		}
	}
	e, err := s.create(ctx, n, opt)
	adminapi.Record(ctx, s.mount(), err, audit.AccountCreate, s.Path(n), fmt.Sprintf("--owner=%d:%d", opt.Owner.UID, opt.Owner.GID))
	return Created{Entry: e, IsNew: true}, err
}

func (s Store) create(ctx context.Context, n Name, opt CreateOptions) (e quota.Entry, _ error) {
	parent, err := s.makeParents(n, *opt.Owner)
	if err != nil {
		return e, err
	}
	defer closeDir(parent)
	home, err := makeDir(parent, path.Base(string(n)), *opt.Owner, func(home *os.File) (err error) {
		if e, err = s.limit(ctx, home, opt); errors.Is(err, errPlain) {
			_ = unix.Unlinkat(int(parent.Fd()), path.Base(string(n)), unix.AT_REMOVEDIR) // one with contents stays
		}
		return err
	})
	if err != nil {
		return e, err
	}
	return e, home.Close()
}

var errPlain = objstore.Exist.Errorf("is a plain directory, and not an account; see 'pillarbox doctor'")

func (s Store) limit(ctx context.Context, home *os.File, opt CreateOptions) (quota.Entry, error) {
	dir, err := describe(home)
	if err != nil {
		return quota.Entry{}, err
	}
	if !dir.IsAccount() {
		return quota.Entry{}, fmt.Errorf("%q %w", dir.Path, errPlain)
	}
	return s.SetQuota(ctx, dir, opt.Limits, opt.Confirm)
}

// ownerOfNew returns the user for whom the mail server would create a home.
func (s Store) ownerOfNew(ctx context.Context, n Name) (*Owner, error) {
	dovecot := &doveadm.Server{Conf: s.DovecotConf}
	if err := dovecot.CheckConf(ctx); err != nil {
		return nil, err
	}
	if u, err := dovecot.User(ctx, s.Path(n)); err == nil && u.UID != 0 { // a control panel may add the user later
		return &Owner{u.UID, u.GID}, nil
	}
	for above := Name(path.Dir(string(n))); ; above = Name(path.Dir(string(above))) {
		dir, err := s.open(above)
		if errors.Is(err, objstore.NotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		st, err := stat(dir)
		closeDir(dir)
		if err != nil || st.Uid != 0 {
			return &Owner{st.Uid, st.Gid}, err
		}
		return nil, fault.Usage.Errorf("the owner of %q is unknown, because Dovecot has no user there and the directory above belongs to root; give the owner, such as vmail", s.Path(n))
	}
}

// makeParents returns the directory above a name. It fails if the owner could not pass through one.
func (s Store) makeParents(n Name, o Owner) (*os.File, error) {
	dir, err := s.open(".")
	if err != nil {
		return nil, err
	}
	names := strings.Split(string(n), "/")
	for _, name := range names[:len(names)-1] {
		next, err := makeDir(dir, name, o, func(*os.File) error { return nil })
		closeDir(dir)
		if err != nil {
			return nil, err
		}
		dir = next
		if err := checkPassable(dir, o.UID); err != nil {
			closeDir(dir)
			return nil, err
		}
	}
	return dir, nil
}

// checkPassable refuses a directory that only another user may enter.
func checkPassable(dir *os.File, uid uint32) error {
	st, err := stat(dir)
	if err != nil {
		return err
	}
	isPrivate, mayEnter := st.Mode&0o011 == 0, uid == st.Uid || uid == 0
	if isPrivate && !mayEnter {
		return fault.Usage.Errorf("%q is open only to the user %d, so the user %d could not reach the account; change that directory's mode, or the account's owner", dir.Name(), st.Uid, uid)
	}
	return nil
}

// unfinishedMode and the owner root mark a directory that makeDir has not yet handed over.
const unfinishedMode = 0o700

func isUnfinished(dir *os.File) (bool, error) {
	st, err := stat(dir)
	if err != nil || st.Uid != 0 || st.Mode&0o1777 != unfinishedMode { // with the sticky bit, it awaits a restore
		return false, err
	}
	if _, err = dir.Readdirnames(1); errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// makeDir opens a directory, which it creates by Dovecot's rule: it is private, unless its parent has the
// set-group-ID bit. It calls prepare before the owner gets access.
func makeDir(parent *os.File, name string, o Owner, prepare func(*os.File) error) (_ *os.File, err error) {
	if err := unix.Mkdirat(int(parent.Fd()), name, unfinishedMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, &fs.PathError{Op: "create", Path: path.Join(parent.Name(), name), Err: err}
	}
	dir, err := openIn(parent, name)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			closeDir(dir)
		}
	}()
	unfinished, err := isUnfinished(dir)
	if err != nil {
		return nil, err
	}
	if err := prepare(dir); err != nil {
		return nil, err
	}
	if !unfinished {
		return dir, nil
	}
	above, err := stat(parent)
	if err != nil {
		return nil, err
	}
	mode := uint32(0o700)
	if above.Mode&unix.S_ISGID != 0 {
		mode, o.GID = above.Mode&0o2777, above.Gid
	}
	if err := dir.Chown(int(o.UID), int(o.GID)); err != nil {
		return nil, err
	}
	if err := unix.Fchmod(int(dir.Fd()), mode); err != nil {
		return nil, &fs.PathError{Op: "chmod", Path: dir.Name(), Err: err}
	}
	return dir, cmp.Or(dir.Sync(), parent.Sync())
}
