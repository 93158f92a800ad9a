package mailstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// userPrefix is the only namespace available to programs. The others hold
// encryption keys, S3 records and security labels.
const userPrefix = "user."

func checkXattrName(attr string) error {
	switch {
	case !strings.HasPrefix(attr, userPrefix):
		return denied(fmt.Sprintf("attribute %q does not start with %q", attr, userPrefix))
	case attr == userPrefix || len(attr) > objstore.MaxXattrName || strings.ContainsRune(attr, 0):
		return invalid(fmt.Sprintf("an attribute name needs text after %q, at most %d bytes and no NUL byte", userPrefix, objstore.MaxXattrName))
	}
	return nil
}

// withXattr calls fn with the inode of name, if that can hold the attribute.
func (s *Store) withXattr(ctx context.Context, op, name, attr string, fn func(objstore.Ino) error) error {
	return pathError(op, name, s.use(ctx, func() error {
		if err := checkXattrName(attr); err != nil {
			return err
		}
		at, err := s.resolve(ctx, name)
		if err != nil {
			return err
		}
		if a := at.attr(); !a.IsDir() && fileType(a) != objstore.ModeRegular {
			return denied("only regular files and directories have user attributes")
		}
		return fn(at.ino())
	}))
}

// GetXattr returns an extended attribute, or [syscall.ENODATA] if the file does not
// have it. In all calls, attr must start with "user.".
func (s *Store) GetXattr(ctx context.Context, name, attr string) (value []byte, err error) {
	err = s.withXattr(ctx, "getxattr", name, attr, func(ino objstore.Ino) (err error) {
		value, err = s.files.GetXattr(ctx, ino, attr)
		return err
	})
	return slices.Clone(value), err
}

// SetXattr creates or replaces an extended attribute of up to 64 KiB. Attributes are
// not encrypted. The change is durable after [Store.Sync].
func (s *Store) SetXattr(ctx context.Context, name, attr string, value []byte) error {
	return s.withXattr(ctx, "setxattr", name, attr, func(ino objstore.Ino) error {
		if len(value) > objstore.MaxXattr {
			return invalid(fmt.Sprintf("the value has %d bytes; the limit is %d", len(value), objstore.MaxXattr))
		}
		c := objstore.SetXattr{Ino: ino, Name: attr, Value: slices.Clone(value)}
		return s.change(ino, func() error { return s.files.SetXattr(context.WithoutCancel(ctx), c) })
	})
}

// RemoveXattr removes an extended attribute, or fails with [syscall.ENODATA]. The
// change is durable after [Store.Sync].
func (s *Store) RemoveXattr(ctx context.Context, name, attr string) error {
	return s.withXattr(ctx, "removexattr", name, attr, func(ino objstore.Ino) error {
		c := objstore.RemoveXattr{Ino: ino, Name: attr}
		return s.change(ino, func() error { return s.files.RemoveXattr(context.WithoutCancel(ctx), c) })
	})
}

// ListXattr returns the sorted names of a file's attributes that start with "user.".
func (s *Store) ListXattr(ctx context.Context, name string) ([]string, error) {
	var attrs []string
	err := s.use(ctx, func() error {
		at, err := s.resolve(ctx, name)
		if err != nil {
			return err
		}
		all, err := s.files.ListXattr(ctx, at.ino())
		for _, attr := range all {
			if strings.HasPrefix(attr, userPrefix) {
				attrs = append(attrs, attr)
			}
		}
		return err
	})
	slices.Sort(attrs)
	return attrs, pathError("listxattr", name, err)
}
