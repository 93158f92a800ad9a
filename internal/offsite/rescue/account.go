package rescue

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/maildir"
	"pillarbox/objstore"
)

// account rescues the files of one volume.
type account struct {
	*rescuer
	top     *node
	holds   objstore.Holds // that cover it in the former primary
	deleted bool           // only its trash is left there

	target   *node                // its place in the new primary, once needed
	removed  bool                 // its name may belong to another person, so target has a new one
	messages map[string][]version // that target and its trash have, by uniqueName
}

func (r *rescuer) newAccount(top *node) *account {
	a := &account{rescuer: r, top: top}
	if top.parent != nil {
		a.holds = r.from.holdsOn(top.attr.Ino, top.parent.attr.Ino)
	}
	return a
}

// twin returns the new primary's attributes of an unchanged file, or nil.
func (r *rescuer) twin(ctx context.Context, n *node) (*objstore.Attr, error) {
	switch same, err := r.to.GetAttr(ctx, n.attr.Ino); {
	case err == nil && same.Size == n.attr.Size && same.Mtime == n.attr.Mtime:
		return &same, nil
	case objstore.Gone(err):
		return nil, nil
	default:
		return nil, err
	}
}

// version tells apart messages that have the same name.
type version struct {
	size  uint64
	mtime int64
}

// uniqueName identifies a message in any folder and with any flags.
func uniqueName(name string) string {
	unique, _, _ := strings.Cut(name, ":")
	return unique
}

func (a *account) rescue(ctx context.Context, n *node) error {
	if a.disposable(ctx, n) {
		return nil
	}
	isMessage := n.isMessage() && a.isFolder(ctx, n.parent.parent)
	same, err := a.twin(ctx, n)
	if err != nil {
		return err
	}
	damaged, err := a.damagedTwin(ctx, same)
	if err != nil || same != nil && !damaged && (!isMessage || same.Nlink == 0) {
		return err // unchanged, or deleted there and in the trash
	}
	if err := a.listMessages(ctx); err != nil {
		return err
	}
	namesakes := a.messages[uniqueName(n.name)]
	switch {
	case a.removed:
		return a.place(ctx, n, a.moved(n, a.target), &a.report.Saved)
	case isMessage && !damaged && slices.Contains(namesakes, version{n.attr.Size, n.attr.Mtime}):
		return nil
	case !isMessage || len(namesakes) > 0:
		saved := &node{parent: a.target, name: a.opt.Dir, attr: a.top.attr}
		if saved.attr.Ino = 0; a.top.parent == nil { // such a name never becomes an account
			saved.name = "." + saved.name
		}
		return a.place(ctx, n, a.moved(n, saved), &a.report.Saved)
	}
	dst := a.moved(n, a.target)
	if unique, flags, ok := strings.Cut(dst.name, maildir.FlagsMark); ok { // each site has numbered new keywords by itself
		dst.name = unique + maildir.FlagsMark + strings.TrimRight(flags, "abcdefghijklmnopqrstuvwxyz")
	}
	for _, name := range []string{"cur", "new", "tmp"} {
		if _, err := a.resolve(ctx, &node{dst.parent.parent, name, dst.parent.attr}, !a.opt.DryRun); err != nil && !a.opt.DryRun {
			return err
		}
	}
	return a.place(ctx, n, dst, &a.report.Delivered)
}

// moved returns a node's place below another top directory.
func (a *account) moved(n, top *node) *node {
	if n == a.top {
		return top
	}
	return &node{a.moved(n.parent, top), n.name, n.attr}
}

func (a *account) place(ctx context.Context, src, dst *node, list *[]string) error {
	if !a.opt.DryRun {
		if err := a.copy(ctx, src, dst); err != nil {
			return err
		}
	}
	a.note(list, dst.path())
	return nil
}

// locate finds the account in the new primary, where it may have another name. An equal
// name alone does not prove that two accounts belong to the same person.
func (a *account) locate(ctx context.Context) (err error) {
	if a.top.parent == nil {
		a.target = a.top
	}
	if a.target != nil {
		return nil
	}
	shared := true
	if a.opt.Diverged {
		shared, err = a.sharesFile(ctx, a.top)
	}
	if err != nil {
		return err
	}
	if a.removed = a.deleted; shared {
		switch now, err := a.to.PathOf(ctx, a.top.attr.Ino); {
		case objstore.Gone(err):
			_, had := a.opt.Forks[a.top.attr.Ino.Volume()]
			a.removed = a.removed || had || a.opt.Diverged
		case err != nil:
			return err
		case path.Dir(now) != "/lost+found" || now == a.top.path():
			a.target, a.removed = &node{}, false
			for name := range strings.SplitSeq(now[1:], "/") {
				a.target = &node{a.target, name, a.top.attr}
			}
			return nil
		}
	}
	if !a.removed {
		if a.removed, err = a.nameTaken(ctx); err != nil {
			return err
		}
	}
	name := a.top.name
	if a.removed {
		name += "." + a.opt.Dir
	}
	if a.deleted { // several accounts can have had its name
		name += fmt.Sprint(".", a.top.attr.Ino.Volume())
	}
	a.target = &node{a.top.parent, name, a.top.attr}
	return nil
}

// sharesFile reports whether both stores have a file below a directory. In diverged stores, only
// that proves that a volume ID means the same account.
func (r *rescuer) sharesFile(ctx context.Context, top *node) (shares bool, _ error) {
	for n, err := range walk(ctx, r.from, top) {
		var same *objstore.Attr
		if err == nil && n.attr.Ino.IsVolumeRoot() {
			shares, err = r.sharesFile(ctx, n)
		} else if err == nil && !n.attr.IsDir() && n.attr.Size > 0 {
			same, err = r.twin(ctx, n)
		}
		if err != nil || shares || same != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// nameTaken reports whether another account has the account's name in the new primary.
func (a *account) nameTaken(ctx context.Context) (bool, error) {
	ino, err := a.resolve(ctx, a.top, false)
	if objstore.Gone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	origin, err := a.to.GetXattr(ctx, ino, originAttr)
	if errors.Is(err, objstore.NoAttr) {
		err = nil
	}
	return string(origin) != a.origin(a.top), err
}

// listMessages sets target and messages, unless they are set.
func (a *account) listMessages(ctx context.Context) error {
	if err := a.locate(ctx); err != nil || a.messages != nil {
		return err
	}
	messages := map[string][]version{}
	add := func(name string, attr objstore.Attr) {
		messages[uniqueName(name)] = append(messages[uniqueName(name)], version{attr.Size, attr.Mtime})
	}
	top, err := a.resolve(ctx, a.target, false)
	if objstore.Gone(err) {
		a.messages = messages
		return nil
	}
	if err != nil {
		return err
	}
	for n, err := range walk(ctx, a.to, &node{attr: objstore.Attr{Ino: top}}) {
		if err != nil {
			return err
		}
		if n.isMessage() {
			add(n.name, n.attr)
		}
	}
	trash, err := a.to.trash(ctx, top.Volume())
	if err != nil {
		return err
	}
	for _, e := range trash {
		add(e.Name, e.Attr)
	}
	a.messages = messages
	return nil
}
