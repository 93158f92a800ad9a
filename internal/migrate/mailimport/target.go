package mailimport

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/objstore/quota"
)

// indexBytes is a generous size of Dovecot's index and cache for one message.
const indexBytes = 1024

// checkLinkTarget refuses a link that leads out of one user's mail. The user may have supplied the source,
// and the mail server would follow the link with its own rights.
func (r *run) checkLinkTarget(e *entry) {
	if r.box.folders == nil && r.opt.Store.AccountOf(filepath.Join(r.opt.Dst, "cur")) == "" {
		return
	}
	target, _ := os.Readlink(e.src) // the copy reports errors
	place := target
	if !filepath.IsAbs(target) {
		place = filepath.Join(filepath.Dir(r.dst(e.rel)), target)
	}
	// After another link, ".." does not lead where the text says.
	if plain := filepath.Clean(target) == target || !climbs(target); !plain || !within(r.opt.Dst, filepath.Clean(place)) {
		r.note(Notice{Kind: Warning, Path: e.src, Obstacle: true,
			Reason: "a symbolic link that leads out of the destination, so the user could read the mail of others; remove it"})
	}
}

func climbs(path string) bool { return slices.Contains(strings.Split(path, "/"), "..") }

// checkInAccount notes where converted mail goes, unless that is one known account.
func (r *run) checkInAccount(e *entry) {
	if r.opt.Store.Point == "" || r.box.account != "" {
		return
	}
	dir := r.dst(e.rel)
	if r.opt.Store.AccountOf(filepath.Join(dir, "cur")) == "" {
		r.box.aboveAccounts = cmp.Or(r.box.aboveAccounts, dir)
	}
}

// checkFolderNames refuses a folder that Dovecot would not list, as when the prefix of another namespace hides it.
func (r *run) checkFolderNames() {
	for _, dir := range slices.Sorted(maps.Keys(r.box.folders)) {
		if !r.box.shows(dir) {
			continue
		}
		if _, err := r.box.folderName(r.opt.Dst, dir); err != nil {
			r.note(Notice{Kind: Warning, Path: dir, Obstacle: true, Reason: err.Error() + "; rename it in the source"})
		}
	}
}

// checkQuotas refuses mail after which the user could receive no more.
func (r *run) checkQuotas(ctx context.Context, bytes, messages int64) {
	opensMailbox := r.box.way == throughDoveadm || !r.box.hasUIDs && len(r.box.folders) > 0 // see confirm
	if r.box.user != nil && opensMailbox {
		var err error
		r.box.quotas, err = r.box.user.Quotas(ctx)
		if err != nil && r.box.way == throughDoveadm { // otherwise the confirmation reports a Dovecot that fails
			r.note(Notice{Kind: Warning, Path: r.opt.Dst, Obstacle: true, Reason: "cannot read the user's quota in Dovecot: " + err.Error()})
		}
	}
	if messages == 0 {
		return
	}
	need := quota.Amount{Bytes: uint64(bytes), Files: uint64(messages)}
	if fillsStoreQuota(r.box.account, need) {
		r.note(Notice{Kind: Warning, Path: r.opt.Dst, Obstacle: true, Reason: "the mail and its indexes would fill the account's quota or the store; see 'pillarbox quota' and 'pillarbox df'"})
	}
	if r.box.quotas.CheckRoom(need) != nil {
		r.note(Notice{Kind: Warning, Path: r.opt.Dst, Obstacle: true, Reason: "the mail would fill the user's quota in Dovecot, so that new mail bounces; raise the quota"})
	}
}

// fillsStoreQuota reports whether an account would have no room for new mail after an import.
func fillsStoreQuota(account string, need quota.Amount) bool {
	var st unix.Statfs_t
	if account == "" || unix.Statfs(nearestExisting(account), &st) != nil {
		return false
	}
	return need.Bytes+need.Files*indexBytes >= st.Bavail*uint64(st.Frsize) || st.Files > 0 && need.Files >= st.Ffree
}
