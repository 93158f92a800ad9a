package desk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/accountlist"
	"pillarbox/internal/ops/job"
	"pillarbox/objstore/quota"
)

// Accounts returns the token's part of the latest survey.
func (c Caller) Accounts(ctx context.Context) (accountlist.Listing, error) {
	if err := c.Allow(access.ViewUsage); err != nil {
		return accountlist.Listing{}, err
	}
	list := c.desk.index.Get(ctx)
	if !c.WholeStore() {
		list.Survey = list.Only(c.Covers)
	}
	if list.Err != nil && !c.WholeStore() { // it may count the accounts of others
		c.desk.Log.Info("cannot count the accounts", "err", list.Err)
		list.Err = concealed{"the store does not respond for all accounts", list.Err}
	}
	return list, nil
}

// Usage returns the present state of an account or a domain. Its growth and its domain are those of the latest survey.
func (c Caller) Usage(ctx context.Context, path string) (accountlist.Row, error) {
	return admit(ctx, c, access.ViewUsage, path, func(ctx context.Context, name account.Name) (row accountlist.Row, _ error) {
		dir, err := c.desk.Store.Find(name)
		if err != nil {
			return row, err
		}
		e, err := c.desk.Store.Quota(ctx, dir)
		if err != nil {
			return row, err
		}
		list, err := c.Accounts(ctx)
		row = accountlist.NewRow(name, e.Usage)
		row.IsDomain, row.Domain = !dir.IsAccount(), list.DomainOf(name)
		for _, listed := range list.Accounts {
			if listed.Name == name && listed.Grown != nil {
				row.Grown = new(*listed.Grown + int64(e.Used.Bytes-listed.Used.Bytes))
			}
		}
		return row, err
	})
}

// ErrQuotaChanged refuses to undo a change that the caller has not seen.
var ErrQuotaChanged = errors.New("the quota has changed since this page was opened; the form now shows the current one")

// QuotaChange is the argument of SetQuota.
type QuotaChange struct {
	account.Limits
	Confirm bool
	// IsCurrent, unless nil, reports whether the present quota is the one that the caller has seen.
	IsCurrent func(quota.Amount) bool
}

// QuotaAction returns the action that sets the quota of a path.
func (c Caller) QuotaAction(path string) access.Action {
	if c.desk.Store.Layout.AboveAccounts(path) {
		return access.SetDomainQuota
	}
	return access.SetQuota
}

// SetQuota fails with account.Doubts if mail would be refused at once, unless the change is confirmed.
func (c Caller) SetQuota(ctx context.Context, path string, change QuotaChange) (quota.Entry, error) {
	return admit(ctx, c, c.QuotaAction(path), path, func(ctx context.Context, name account.Name) (e quota.Entry, _ error) {
		dir, err := c.desk.Store.Find(name)
		if err != nil {
			return e, err
		}
		if change.IsCurrent != nil {
			if e, err = c.desk.Store.Quota(ctx, dir); err != nil {
				return e, err
			} else if !change.IsCurrent(e.Limit) {
				return e, ErrQuotaChanged
			}
		}
		defer c.desk.index.Invalidate()
		return c.desk.Store.SetQuota(ctx, dir, change.Limits, account.Confirmed(change.Confirm))
	})
}

// NewAccount is the argument of Create.
type NewAccount struct {
	account.Limits
	Owner   string // see account.ParseOwner; may be ""
	Confirm bool
}

// Create is account.Store.Create.
func (c Caller) Create(ctx context.Context, path string, a NewAccount) (account.Created, error) {
	action := access.ManageAccounts
	if a.Owner != "" {
		action = access.ChooseOwner
	}
	return admit(ctx, c, action, path, func(ctx context.Context, name account.Name) (none account.Created, err error) {
		if err := c.checkPlace(name); err != nil {
			return none, err
		}
		opt := account.CreateOptions{Limits: a.Limits, Confirm: account.Confirmed(a.Confirm)}
		if a.Owner != "" {
			if opt.Owner, err = account.ParseOwner(a.Owner); err != nil {
				return none, err
			}
		}
		if err := c.desk.checkIdle(name); err != nil {
			return none, err
		}
		defer c.desk.index.Invalidate()
		return c.desk.Store.Create(ctx, name, opt)
	})
}

// checkPlace keeps a token with domains from creating a directory such as x@example.org above accounts, which its domain's quota and hold would not cover.
func (c Caller) checkPlace(name account.Name) error {
	top, _, isNested := strings.Cut(string(name), "/")
	isInDomain := slices.ContainsFunc(c.Domains, func(domain string) bool { return strings.HasPrefix(string(name)+"/", domain+"/") })
	if isNested && !isInDomain && !c.WholeStore() {
		return fmt.Errorf("%w: %q is not a domain of the token %q", access.ErrForbidden, top, c.Name)
	}
	return nil
}

// Rename is account.Store.Rename. The token must cover both paths.
func (c Caller) Rename(ctx context.Context, path, newPath string) error {
	action := access.ManageAccounts
	if c.desk.Store.Layout.AboveAccounts(path) {
		action = access.RenameDomain
	}
	if err := c.Allow(action, path, newPath); err != nil {
		return err
	}
	_, err := admit(ctx, c, action, path, func(ctx context.Context, from account.Name) (none struct{}, _ error) {
		to, err := account.ParseName(newPath)
		if err != nil {
			return none, err
		}
		if err := c.checkPlace(to); err != nil {
			return none, err
		}
		if err := c.desk.checkIdle(from, to); err != nil {
			return none, err
		}
		defer c.desk.index.Invalidate()
		return none, c.desk.Store.Rename(ctx, from, to)
	})
	return err
}

// Removal is the result of Remove.
type Removal struct {
	Existed bool `json:"existed"`
}

// Remove starts account.Store.Remove.
func (c Caller) Remove(ctx context.Context, path string, confirm bool) (Job, error) {
	return admit(ctx, c, access.ManageAccounts, path, func(ctx context.Context, name account.Name) (Job, error) {
		if _, err := c.desk.Store.CheckRemove(ctx, name, account.Confirmed(confirm)); err != nil {
			return Job{}, err
		}
		spec := job.Spec{Kind: KindRemove, Changes: true, Request: confirm}
		return c.start(spec, name, func(ctx context.Context, _ job.Run) (Result, error) {
			existed, err := c.desk.Store.Remove(ctx, name, account.Confirmed(confirm))
			return Result{Removal: &Removal{existed}}, err
		})
	})
}
