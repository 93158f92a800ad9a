package rescue

import (
	"context"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/fusefs/maildir"
	"pillarbox/objstore"
)

// account rescues the files of one volume.
type account struct {
	*rescuer
	top *node

	target   *node                // its place in the new primary, once needed
	removed  bool                 // at the new primary, so target has another name
	messages map[string][]version // that target and its trash have, by uniqueName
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
	switch same, err := a.to.GetAttr(ctx, n.attr.Ino); {
	case objstore.Gone(err):
	case err != nil:
		return err
	case same.Size != n.attr.Size || same.Mtime != n.attr.Mtime:
	case !isMessage || same.Nlink == 0: // unchanged, or deleted there and in the trash
		return nil
	}
	if err := a.locate(ctx); err != nil {
		return err
	}
	namesakes := a.messages[uniqueName(n.name)]
	switch {
	case a.removed:
		return a.place(ctx, n, a.moved(n, a.target), &a.report.Saved)
	case isMessage && slices.Contains(namesakes, version{n.attr.Size, n.attr.Mtime}):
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

// locate finds the account in the new primary, where it may have another name, and lists its messages.
func (a *account) locate(ctx context.Context) error {
	if a.target != nil {
		return nil
	}
	target := a.top
	ino, err := a.resolve(ctx, target, false)
	if err != nil && !objstore.Gone(err) {
		return err
	}
	if ino != a.top.attr.Ino {
		renamed, err := a.to.PathOf(ctx, a.top.attr.Ino)
		if err != nil && !objstore.Gone(err) {
			return err
		}
		if err == nil && path.Dir(renamed) != "/lost+found" {
			target, ino = &node{}, a.top.attr.Ino
			for name := range strings.SplitSeq(renamed[1:], "/") {
				target = &node{target, name, a.top.attr}
			}
		} else if _, had := a.opt.Forks[a.top.attr.Ino.Volume()]; had && err != nil {
			target, a.removed = &node{a.top.parent, a.top.name + "." + a.opt.Dir, a.top.attr}, true // the name may have a new owner
			ino = 0
		}
	}
	if a.messages = map[string][]version{}; ino != 0 {
		if err := a.listMessages(ctx, ino); err != nil {
			return err
		}
	}
	a.target = target
	return nil
}

func (a *account) listMessages(ctx context.Context, top objstore.Ino) error {
	add := func(name string, attr objstore.Attr) {
		a.messages[uniqueName(name)] = append(a.messages[uniqueName(name)], version{attr.Size, attr.Mtime})
	}
	for n, err := range walk(ctx, a.to, &node{attr: objstore.Attr{Ino: top}}) {
		if err != nil {
			return err
		}
		if n.isMessage() {
			add(n.name, n.attr)
		}
	}
	for after, more := (objstore.TrashID{}), true; more; {
		page, err := a.opt.Trash(ctx, top.Volume(), after)
		if err != nil {
			return err
		}
		more = len(page) == objstore.MaxTrashBatch
		for _, e := range page {
			add(e.Name, e.Attr)
			after = e.TrashID
		}
	}
	return nil
}
