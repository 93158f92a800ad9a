package merge

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

const dboxInbox = "/" + maildir.DboxInbox

// hasDbox reports whether the live account has an sdbox or mdbox in one of the usual places.
func (p *Plan) hasDbox() bool {
	return slices.ContainsFunc([]string{".", "mdbox", "sdbox", "dbox", "mail"}, func(name string) bool { return p.Live.Exists(p.Account, name+dboxInbox) })
}

// checkLayout refuses mail of a location that the user's inbox has left.
func (p *Plan) checkLayout(ctx context.Context) error {
	if p.To.path != "" {
		return nil
	}
	var locations []doveadm.Location
	for _, d := range p.dirs {
		if top, found := strings.CutSuffix(d.Path, dboxInbox); found {
			locations = append(locations, doveadm.Location{Path: top, Dbox: true})
		}
	}
	converted := p.hasDbox()
	for _, f := range p.folders {
		if !f.adds || f.public || p.imports(f.Path) {
			continue
		}
		if converted || mailmerge.IsMaildirName(f.top.Path) {
			locations = append(locations, doveadm.Location{Path: f.top.Path})
		}
	}
	advice := p.Tree.LayoutAdvice
	if p.user != nil {
		return withAdvice(p.user.CheckLayout(ctx, locations), advice)
	}
	for _, l := range locations {
		if converted && !l.Dbox && !p.Live.Exists(l.Path, "cur") {
			return fmt.Errorf("the account has dbox mail now, and no Maildir in %q; %s", l.Path, advice)
		}
	}
	return nil
}

func withAdvice(err error, advice string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; %s", err, advice)
}

// CheckNewAccount refuses a whole account with an owner or a format that Dovecot no longer uses for it, or over its quota.
func (s *Sequence) CheckNewAccount(ctx context.Context, t *Tree, home objstore.Attr, locations []doveadm.Location, mail []*File) error {
	u := s.user(ctx, t.Top.Path)
	if u == nil {
		return nil
	}
	reader, _ := systemUser(ctx, u)
	if err := checkEarlierOwner(home, reader); err != nil {
		return err
	}
	if err := u.CheckLayout(ctx, locations); err != nil || u.HasMail() { // an interrupted run has checked the quota
		return withAdvice(err, t.LayoutAdvice)
	}
	return s.checkDovecotQuota(ctx, u.Runner, mail)
}
