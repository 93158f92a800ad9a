package mailimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/mailserver/doveadm"
)

// ErrHidden says that the mail was copied, but Dovecot does not show all of it.
var ErrHidden = errors.New("the mail was copied, but Dovecot does not show all of it")

// isMaildirName reports whether a path has one of the usual names of a user's Maildir.
func isMaildirName(path string) bool {
	return strings.EqualFold(strings.TrimPrefix(filepath.Base(path), "."), "Maildir")
}

// owner is a user and a group.
type owner struct{ uid, gid uint32 }

// mailbox is the one user's mail that an import adds to. It is empty if the destination has several users.
type mailbox struct {
	account string // on a store
	top     string // the Maildir that has the inbox, if it is known
	way     way
	special specialFolders
	owner   *owner // of the copies; nil keeps the source's owners

	user   *doveadm.User // nil if Dovecot does not know the account
	quotas doveadm.Quotas

	folders     map[string]*plannedFolder // by path
	fromMaildir bool                      // the source is itself a Maildir
	hasDbox     bool                      // it has mail in sdbox or mdbox
	hasUIDs     bool                      // the source brings a mail server's UID lists
	files       []string                  // the imported messages; under run.mu

	aboveAccounts string // see checkInAccount
}

type plannedFolder struct {
	messages          int64
	converted, hidden bool
}

// findMailbox finds out whose mail the destination is.
func (r *run) findMailbox(ctx context.Context) (err error) {
	o, box := &r.opt, &r.box
	if !o.NoConvert && r.only == "" {
		if err := r.findUser(ctx); err != nil {
			return err
		}
	}
	if len(missingParents(o.Dst)) > 0 {
		box.owner, err = r.ownerOfNewHome(ctx)
	}
	return err
}

func (r *run) findUser(ctx context.Context) error {
	o, box := &r.opt, &r.box
	box.account, box.fromMaildir = o.Store.AccountOf(filepath.Join(o.Dst, "cur")), HasMaildirParts(o.Src)
	if box.account != "" && o.Dovecot != nil {
		if err := box.askDovecot(ctx, o); err != nil {
			return err
		}
		r.rep.Destination = o.Dst
	}
	switch parent := filepath.Dir(o.Dst); {
	case box.user != nil:
	case box.fromMaildir || isDbox(o.Src): // its layout is that of the site
	case isMaildirName(o.Dst):
		box.top = o.Dst
	case filepath.Base(o.Dst)[0] == '.' && HasMaildirParts(parent):
		box.top = parent
	case o.Mbox == Account:
		box.top = o.Dst
	}
	if box.account != "" || box.top != "" {
		box.folders = map[string]*plannedFolder{}
	}
	box.owner = box.findOwner(o.Dst)
	return nil
}

// findOwner returns the user who must be able to read the mail, or nil.
func (b *mailbox) findOwner(dst string) *owner {
	var found *owner
	dirs := []string{dst, b.top}
	if isMaildirName(b.top) {
		dirs = append(dirs, filepath.Dir(b.top))
	}
	for _, dir := range dirs {
		var st unix.Stat_t
		if found == nil && b.top != "" && unix.Stat(dir, &st) == nil && st.Uid != 0 {
			found = &owner{st.Uid, st.Gid}
		}
	}
	if b.user != nil && (found == nil || found.uid != b.user.UID) {
		return &owner{b.user.UID, b.user.GID}
	}
	return found
}

// give makes an entry the owner's. The receiver may be nil.
func (o *owner) give(e *entry) {
	if o == nil || e.st.Uid == o.uid {
		return
	}
	e.givenBy = new(e.st.Uid)
	e.st.Uid, e.st.Gid = o.uid, o.gid
	if e.st.Mode&unix.S_IFMT != unix.S_IFLNK { // the group's rights were meant for the former owner's group
		e.st.Mode, e.confined = e.st.Mode&^(0o077|unix.S_ISUID|unix.S_ISGID), true
	}
}

// mkdir creates a directory that is the owner's from the start. Dovecot fails on a folder that it cannot enter,
// as it would during the import and after a kill. The receiver may be nil.
func (o *owner) mkdir(path string) error {
	if o == nil || os.Geteuid() != 0 {
		return os.Mkdir(path, 0o700)
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		err := errors.Join(unix.Setfsgid(int(o.gid)), unix.Setfsuid(int(o.uid)))
		if err == nil {
			err = os.Mkdir(path, 0o700)
		}
		done <- err
	}()
	if err := <-done; !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return os.Mkdir(path, 0o700) // the parent is not the user's
}

// keepsDots reports whether the name of a new folder may have a dot within a level.
func (b *mailbox) keepsDots() bool {
	return b.way == throughDoveadm && !strings.Contains(b.user.Reserved(), ".")
}

// plan notes messages for a folder.
func (b *mailbox) plan(dir string, messages int64, converted bool) {
	if b.folders == nil || messages == 0 {
		return
	}
	if b.folders[dir] == nil {
		b.folders[dir] = &plannedFolder{}
	}
	b.folders[dir].messages += messages
	b.folders[dir].converted = b.folders[dir].converted || converted
}

// planCopy notes a file that is copied as it is.
func (b *mailbox) planCopy(path string) {
	name := filepath.Base(path)
	if folder := folderOfMessage(path); folder != "" {
		b.plan(folder, 1, false)
	} else if name == maildir.UIDListFile || name == maildir.CourierUIDList || maildir.IsDboxFile(path) {
		b.hasUIDs, b.hasDbox = true, b.hasDbox || maildir.IsDboxFile(path)
	}
}

// folderOfMessage returns "" unless a path is that of a message in a Maildir.
func folderOfMessage(path string) string {
	if part := filepath.Dir(path); maildir.IsMaildirMessage(filepath.Base(part), filepath.Base(path)) {
		return filepath.Dir(part)
	}
	return ""
}

// shows reports whether a directory is a folder of the Maildir++.
func (b *mailbox) shows(dir string) bool {
	return dir == b.top || filepath.Dir(dir) == b.top && filepath.Base(dir)[0] == '.'
}

const dboxAdvice = "it is in another storage format than the user's mailbox; write it to a zip with pillarbox export on its own server, unzip that, and import the result"

// checkMailbox adds an obstacle if the user would not see the files.
func (r *run) checkMailbox() {
	box := &r.box
	if box.aboveAccounts != "" {
		r.note(Notice{Kind: Warning, Path: box.aboveAccounts, Obstacle: true,
			Reason: "it lies above the accounts, so no user would see mail there; give a user's Maildir as the destination"})
	}
	r.checkHiddenFolders()
	if box.user == nil || box.way != asFiles {
		return
	}
	r.checkFolderNames()
	if box.hasDbox && len(box.folders) == 0 {
		r.note(Notice{Kind: Warning, Path: r.opt.Src, Obstacle: true, Reason: dboxAdvice})
	}
}

func (r *run) checkHiddenFolders() {
	box := &r.box
	var hidden []string
	var converted bool
	for _, dir := range slices.Sorted(maps.Keys(box.folders)) {
		f := box.folders[dir]
		isOutside := box.top != "" && !box.shows(dir)
		f.hidden = isOutside || box.way == asAccountCopy && f.converted
		if f.hidden {
			hidden, converted = append(hidden, dir), converted || f.converted
		}
	}
	if len(hidden) == 0 {
		return
	}
	top := box.top
	if box.user != nil {
		top = box.user.Root
	}
	advice := "import the Maildir itself into " + top
	if converted {
		advice = "import one user's mail into " + top + " with --mbox account"
	}
	r.note(Notice{Kind: Warning, Path: hidden[0], Obstacle: box.user != nil || converted || len(hidden) == len(box.folders),
		Reason: fmt.Sprintf("the mail server would not show the mail of %s, such as this one; %s", plural.Count(len(hidden), "folder", "folders"), advice)})
}

// noteMessage remembers a file for the confirmation, if it is a message that the user should see.
func (r *run) noteMessage(it *item) {
	if r.box.account == "" || r.box.hasUIDs {
		return
	}
	path := r.dst(it.rel)
	if f := r.box.folders[folderOfMessage(path)]; f != nil && !f.hidden {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.box.files = append(r.box.files, path)
	}
}

// confirm has Dovecot read the imported messages, and count them against its quota. It leaves imported
// UID lists alone, because Dovecot would change them, and a later pass could not bring them up to date.
func (r *run) confirm(ctx context.Context) error {
	const unconfirmed = "no mail server has confirmed the imported mail: "
	box := &r.box
	if box.top == r.opt.Dst && !box.hasUIDs && r.rep.Copied > 0 {
		inbox, err := r.liveFolder(".", false)
		if err == nil {
			err = inbox.RequestRecount(ctx)
		}
		if err != nil {
			return at("update the Maildir++ quota of", box.top, err)
		}
	}
	switch {
	case box.account == "" || r.opt.Dovecot == nil || len(box.folders) == 0:
		return nil
	case box.hasUIDs:
		r.rep.Unconfirmed = unconfirmed + "opening it would change the imported UID lists"
		return nil
	}
	v := r.opt.Dovecot.Confirm(ctx, box.account, box.files)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	r.rep.Confirmed = int64(v.Confirmed)
	if v.Note != "" {
		_, why := r.opt.Dovecot.User(ctx, box.account)
		r.rep.Unconfirmed = unconfirmed + cmp.Or(why, errors.New("some folders are not those of the account's Dovecot user")).Error()
	}
	for _, path := range slices.Sorted(maps.Keys(v.Failed)) {
		r.rep.Hidden++
		r.tell(fmt.Sprintf("%s: Dovecot cannot fetch it: %v", path, cmp.Or(errors.Unwrap(v.Failed[path]), v.Failed[path])))
	}
	if r.rep.Hidden > 0 {
		return ErrHidden
	} else if box.user == nil {
		return nil
	}
	return at("update Dovecot's quota of", box.account, box.user.Recount(ctx, box.quotas, uint64(r.rep.Copied)))
}
