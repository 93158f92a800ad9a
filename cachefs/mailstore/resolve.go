package mailstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"pillarbox/objstore"
)

// maxSymlinks is the number of links that one path element may lead through.
const maxSymlinks = 40

// splitName validates a name and returns its elements. The root has none.
func splitName(name string) ([]string, error) {
	if name == "." {
		return nil, nil
	}
	elems := strings.Split(name, "/")
	for _, elem := range elems {
		switch {
		case len(elem) > objstore.MaxName:
			return nil, objstore.NameTooLong
		case strings.ContainsRune(elem, 0):
			return nil, invalid("the name contains a NUL byte")
		case objstore.CheckName(elem) != nil:
			return nil, invalid(`a name must have no leading or trailing slash and no empty, "." or ".." element`)
		}
	}
	return elems, nil
}

// location is an inode, preceded by all directories from the root down to it.
type location []objstore.Attr

func (l location) attr() *objstore.Attr { return &l[len(l)-1] }
func (l location) ino() objstore.Ino    { return l.attr().Ino }

func fileType(a *objstore.Attr) uint32 { return a.Mode & objstore.ModeType }

// resolve finds a name, following a link in its last element too.
func (s *Store) resolve(ctx context.Context, name string) (location, error) {
	elems, err := splitName(name)
	if err != nil {
		return nil, err
	}
	return s.walk(ctx, elems)
}

// resolveParent returns the directory of a name and the name's last element.
func (s *Store) resolveParent(ctx context.Context, name string) (location, string, error) {
	elems, err := splitName(name)
	if err != nil {
		return nil, "", err
	}
	if len(elems) == 0 {
		return nil, "", invalid("the call does not apply to the root directory")
	}
	last := len(elems) - 1
	dir, err := s.walk(ctx, elems[:last])
	if err == nil && !dir.attr().IsDir() {
		err = objstore.NotDir
	}
	return dir, elems[last], err
}

func (s *Store) walk(ctx context.Context, elems []string) (location, error) {
	root, err := s.files.GetAttr(ctx, objstore.VolumeRoot(objstore.RootVolume))
	if err != nil {
		return nil, err
	}
	at := location{root}
	for _, elem := range elems {
		if at, err = s.step(ctx, at, elem); err != nil {
			return nil, err
		}
	}
	return at, nil
}

// step looks up one element in a directory and follows links. No kernel checks
// permissions here, so a link that a user created must not reach another account.
func (s *Store) step(ctx context.Context, at location, elem string) (location, error) {
	links := 0
	for todo := []string{elem}; len(todo) > 0; {
		elem, todo = todo[0], todo[1:]
		switch {
		case !at.attr().IsDir():
			return nil, objstore.NotDir
		case elem == "" || elem == ".":
			continue
		case elem == ".." && at.ino().IsVolumeRoot():
			return nil, denied("a symbolic link leads out of its account or out of the store")
		case elem == "..":
			at = at[:len(at)-1]
			continue
		}
		a, err := s.files.Lookup(ctx, at.ino(), elem)
		if err != nil {
			return nil, err
		}
		if fileType(&a) != objstore.ModeSymlink {
			at = append(slices.Clip(at), a)
			continue
		}
		if links++; links > maxSymlinks {
			return nil, &failure{syscall.ELOOP.Error(), []error{syscall.ELOOP}}
		}
		target, err := s.files.Readlink(ctx, a.Ino)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(target, "/") {
			return nil, denied(fmt.Sprintf("symbolic link %q has an absolute target; make it relative", elem))
		}
		todo = append(strings.Split(target, "/"), todo...)
	}
	return at, nil
}

// lstat finds a name without following a link in its last element.
func (s *Store) lstat(ctx context.Context, name string) (objstore.Attr, error) {
	if name == "." {
		return s.files.GetAttr(ctx, objstore.VolumeRoot(objstore.RootVolume))
	}
	dir, base, err := s.resolveParent(ctx, name)
	if err != nil {
		return objstore.Attr{}, err
	}
	return s.files.Lookup(ctx, dir.ino(), base)
}
