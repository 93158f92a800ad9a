package doveadm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strconv"

	"pillarbox/internal/core/scratch"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore/quota"
)

// Quotas are those of Dovecot's own plugin, by the name of their root. Files count messages.
type Quotas map[string]quota.Usage

// Quotas returns none if the plugin is off.
func (d Runner) Quotas(ctx context.Context) (Quotas, error) {
	if !d.HasMail() {
		return d.quotasWithoutMail(ctx)
	}
	return d.quotas(ctx)
}

// quotasWithoutMail gives the user a temporary home, because 'quota get' would create the mail location.
// It has Dovecot count the mail, so that a dictionary neither supplies nor stores a usage.
func (d Runner) quotasWithoutMail(ctx context.Context) (_ Quotas, err error) {
	uid, err := d.SystemUser(ctx)
	if err != nil {
		return nil, err
	}
	home, err := os.MkdirTemp(scratch.Dir(), "pillarbox-quota-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(home)) }()
	if err := errors.Join(os.Chown(home, int(uid), -1), mountpoint.ResolveIfSet(&home)); err != nil {
		return nil, err
	}
	d, err = firstServing(ctx, home, []Runner{
		d.with("mail_home="+home, "mail_location=maildir:"+home+"/mail", "plugin/quota=count:User quota", "plugin/quota_vsizes=yes"),                                               // Dovecot 2.3
		d.with("mail_home="+home, "mail_driver=maildir", "mail_path="+home+"/mail", "mail_inbox_path=", "mail_index_path=", "mail_control_path=", "mailbox_list_layout=Maildir++"), // 2.4
	})
	if err != nil {
		return nil, err
	}
	return d.quotas(ctx)
}

func (d Runner) quotas(ctx context.Context) (Quotas, error) {
	rows, err := d.Run(ctx, "quota get")
	if lacksPlugin(err) {
		return nil, nil
	}
	all := Quotas{}
	for _, r := range rows {
		used, _ := strconv.ParseUint(r.Value, 10, 64) // "-" and other words mean none
		limit, _ := strconv.ParseUint(r.Limit, 10, 64)
		u := all[r.Root]
		if r.Type == "STORAGE" {
			u.Used.Bytes, u.Limit.Bytes = used<<10, limit<<10
		} else {
			u.Used.Files, u.Limit.Files = used, limit
		}
		all[r.Root] = u
	}
	return all, err
}

// CheckRoom fails unless an amount of mail fits.
func (q Quotas) CheckRoom(need quota.Amount) error {
	for root, u := range q {
		if err := mailmerge.CheckRoom(fmt.Sprintf("Dovecot's quota %q", root), u, need); err != nil && u.Used == (quota.Amount{}) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w; if the mail was removed without Dovecot, first run 'doveadm quota recalc'", err)
		}
	}
	return nil
}

// Recount corrects a quota that has not noticed new files, such as one in a dictionary.
func (d Runner) Recount(ctx context.Context, before Quotas, added uint64) error {
	if len(before) == 0 {
		return nil
	}
	behind, err := d.Quotas(ctx)
	maps.DeleteFunc(behind, func(root string, u quota.Usage) bool { return u.Used.Files >= before[root].Used.Files+added })
	if len(behind) > 0 {
		_, err = d.Run(ctx, "quota recalc")
	}
	return err
}
