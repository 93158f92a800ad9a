package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/seal"
)

// checkAccounts finds the homes that escape the rules of the directories above them.
func (h *Host) checkAccounts(ctx context.Context, r *Result) {
	for _, m := range h.mounts {
		if r.failed(m.requireMounted()) {
			continue
		}
		st, err := adminapi.TrashRules.Call(ctx, adminapi.Mount(m.point), adminapi.None{})
		if r.failed(err) {
			continue
		}
		d := domains{point: m.point, layout: st.Layout(), encrypting: map[string]bool{}}
		if r.failed(d.walk(ctx, m.point, false)) {
			continue
		}
		outside, err := adminapi.StrayHomesAt(ctx, m.point)
		if r.failed(err) {
			continue
		}
		for _, home := range outside {
			r.advise("Copy it into an account (docs/guides/planning.md#the-addresses-tmp-new-and-cur).",
				"The home %s is not an account, so quotas and holds do not cover it.", home)
		}
		r.examined("homes named tmp, new or cur")
		if len(d.encrypting) > 0 {
			d.checkEncrypted(ctx, r)
		}
	}
}

// domains describes the directories above the accounts of a mount.
type domains struct {
	point      string
	layout     objstore.AccountLayout
	encrypting map[string]bool // the directories whose accounts should be encrypted
}

func (d *domains) walk(ctx context.Context, dir string, encrypts bool) error {
	rule := make([]byte, 16)
	if n, err := unix.Getxattr(dir, seal.PolicyAttr, rule); err == nil {
		encrypts = string(rule[:n]) == "1"
	} else if !errors.Is(err, unix.ENODATA) {
		return &os.PathError{Op: "read the encryption rule of", Path: dir, Err: err}
	}
	if encrypts {
		d.encrypting[dir] = true
	}
	entries, err := os.ReadDir(dir)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !e.IsDir() || !d.layout.AboveAccounts(strings.TrimPrefix(path, d.point)) {
			continue
		}
		st, err := stat(path)
		if err == nil && objstore.Ino(st.Ino).Volume() == objstore.RootVolume {
			err = d.walk(ctx, path, encrypts)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) { // removed, or closed to a restricted host
			return err
		}
	}
	return nil
}

func (d *domains) checkEncrypted(ctx context.Context, r *Result) {
	top := quota.Dir{Ino: objstore.VolumeRoot(objstore.RootVolume), Path: d.point}
	report, err := adminapi.Unpack(adminapi.Usage.Call(ctx, adminapi.Mount(d.point), adminapi.UsageRequest{Dir: top}))
	if r.failed(err) {
		return
	}
	plain := slices.DeleteFunc(report.Accounts, func(a quota.Entry) bool {
		keyless := a.Encrypted != nil && !*a.Encrypted && !a.Converting
		return !keyless || !d.encrypting[filepath.Dir(a.Path)]
	})
	if r.examined("encryption"); len(plain) > 0 {
		r.warn("'pillarbox usage' lists them. 'pillarbox health detail' says why they have no key yet (docs/guides/encryption.md#encrypt-existing-accounts).",
			"The store encrypts new accounts, but %s not encrypted, such as %s.", plural.Count(len(plain), "account is", "accounts are"), plain[0].Path)
	}
}
