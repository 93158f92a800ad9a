package doctor

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/mailserver/dovecot"
)

func dovecotServer() *mailServer { return &mailServer{Name: "Dovecot", units: []string{"dovecot"}} }

func (h *Host) dovecotUse(_ context.Context, m *mount) (*mailServer, error) {
	d, err := h.dovecot()
	if d == nil || err != nil {
		return nil, err
	}
	server := dovecotServer()
	for _, p := range append(d.Paths(), dovecot.Path{Path: d.Home()}) {
		if p.Kind == dovecot.Mail && p.Personal() && m.holds(p.Path) {
			server.Homes = append(server.Homes, p.Path)
		}
	}
	if len(d.Lookups()) > 0 {
		return server, nil
	}
	if users, err := h.users(); len(server.Homes)+len(users) == 0 {
		return nil, err
	}
	if uid := d.Owner().User; uid != "" && !strings.Contains(uid, "%") {
		server.Users = []string{uid}
	}
	return server, nil
}

// changeSetting returns a finding whose fix overrides a setting at the end of the main file.
func changeSetting(d *dovecot.Settings, c dovecot.Change, problem string) Finding {
	lines := c.Lines()
	if lines == nil {
		return Finding{Problem: problem, Advice: fmt.Sprintf("Set the userdb field %s to %q.", c.Name, c.To)}
	}
	return automatic(problem, change{file: d.File, edit: appendLines(lines...), verify: dovecot.CheckCommand, apply: reloadDovecot})
}

func (h *Host) checkDovecot(ctx context.Context, r *Result) {
	if len(h.mounts) == 0 {
		return
	}
	d, err := h.dovecot()
	if r.failed(err) || d == nil {
		return
	}
	if r.examined("version %s", d.Version); len(d.Lookups()) == 0 {
		h.checkDovecotSettings(ctx, d, r)
		return
	}
	for _, user := range h.sampleUsers(ctx, d, r) {
		h.checkDovecotSettings(ctx, user, r)
	}
}

func (h *Host) checkDovecotSettings(ctx context.Context, d *dovecot.Settings, r *Result) {
	for _, c := range d.UnsyncedWrites() {
		r.add(changeSetting(d, c, fmt.Sprintf("%s is %s, so a crash loses acknowledged mail.", c.Setting, c.Value)))
	}
	for _, c := range d.LostDomains() {
		r.add(changeSetting(d, c, fmt.Sprintf("%s removes the domain, which the path of the mail needs.", c.Setting)).manual())
	}
	if h.keepsAllHomesOutside(d, r) {
		r.advise(pointDovecot, "No user of Dovecot has a home in the store.")
		return // an inbox that moved into such a home would still be outside
	}
	for _, p := range d.Paths() {
		if filepath.IsAbs(p.Path) && !h.inStore(p.Path) {
			h.checkLocalPath(ctx, d, p, r)
		}
	}
}

const pointDovecot = "Point Dovecot at the mount (docs/guides/mail-servers.md)."

// unprotected reports files outside the store that Dovecot cannot rebuild.
func unprotected(p dovecot.Path) Finding {
	contents := map[dovecot.Kind]string{dovecot.Alt: "older mail", dovecot.Attachments: "attachments", dovecot.Sieve: "Sieve scripts"}
	return Finding{
		Problem: fmt.Sprintf("Dovecot keeps %s in %s (%s), outside the store and its backups.", cmp.Or(contents[p.Kind], "flags or UIDs"), p.Path, p.Setting),
		Advice:  "Stop Dovecot, move the files into the store (docs/guides/import.md), and change the path on all hosts.",
	}
}

// keepsAllHomesOutside reports whether the mail is in the homes, and no home is in the store.
func (h *Host) keepsAllHomesOutside(d *dovecot.Settings, r *Result) bool {
	users, err := h.users()
	if r.failed(err) {
		return false
	}
	mayBeInStore := len(users) > 0 || len(d.Lookups()) > 0 || h.inStore(d.Home())
	hasFixedPath := slices.ContainsFunc(d.Paths(), func(p dovecot.Path) bool { return p.Kind == dovecot.Mail && filepath.IsAbs(p.Path) })
	return !mayBeInStore && !hasFixedPath
}

// checkLocalPath judges a path that is outside the store.
func (h *Host) checkLocalPath(ctx context.Context, d *dovecot.Settings, p dovecot.Path, r *Result) {
	switch p.Kind {
	case dovecot.Mail:
		if !p.Virtual {
			r.advise(pointDovecot+" "+importFirst, "Dovecot keeps mail in %s, which is outside the store.", p.Path)
		}
	case dovecot.Inbox:
		f := changeSetting(d, p.Without(p.Kind), "Dovecot keeps the inbox in "+p.Path+", which is outside the store.").manual()
		if !p.IsOption() { // an empty value is not the default, and would hide the inbox
			f.Fix, f.Advice = "", "Then remove "+p.Name+" from Dovecot's settings, and reload it."
		}
		f.Advice = strings.TrimSpace(importFirst + " " + f.Advice)
		r.add(f)
	case dovecot.Alt, dovecot.Attachments, dovecot.Sieve:
		r.add(unprotected(p))
	default:
		if !p.IsCache() && !p.Virtual {
			r.add(unprotected(p))
			return
		}
		for _, m := range h.mounts {
			if several, err := h.severalMailHosts(ctx, m); err != nil {
				r.unknown("%s is local, which is wrong if the store has several mail hosts; they cannot be counted: %v", p.Path, err)
			} else if several {
				r.add(localIndex(d, p))
			}
		}
	}
}

func localIndex(d *dovecot.Settings, p dovecot.Path) Finding {
	problem := fmt.Sprintf("Several hosts mount the store, but Dovecot keeps indexes or locks in the local directory %s (%s).", p.Path, p.Setting)
	if !p.IsCache() {
		return Finding{Problem: problem, Advice: "These files may hold flags or UIDs. Stop Dovecot, move them into each user's home, and change the path on all hosts."}
	}
	return changeSetting(d, p.Without(p.CacheKinds()...), problem).manual()
}
