package api

import (
	"math"
	"net/http"

	"pillarbox/cmd/internal/dashboard/api/apiv1"
	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/accountlist"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

func usageOf(row accountlist.Row) apiv1.Usage {
	return apiv1.Usage{
		Name: string(row.Name), UsedBytes: row.Used.Bytes, UsedFiles: row.Used.Files,
		QuotaBytes: row.Limit.Bytes, QuotaFiles: row.Limit.Files, TrashBytes: row.TrashBytes, GrownBytes: row.Grown,
	}
}

// listUsage fails rather than serve an outdated or an empty list as the present one.
func listUsage(r *http.Request, c desk.Caller, offset, limit *int, search func(accountlist.Survey) []accountlist.Row) (reply, error) {
	list, err := c.Accounts(r.Context())
	switch {
	case err != nil:
		return reply{}, err
	case list.Err != nil:
		return reply{}, objstore.Unavailable.Errorf("the accounts cannot be counted: %v", list.Err)
	case list.Time.IsZero():
		return reply{}, objstore.Unavailable.Errorf("the accounts are being counted; repeat the request")
	}
	rows := search(list.Survey)
	from, to, err := pageOf(len(rows), offset, limit)
	return ok(apiv1.UsageList{Total: len(rows), AsOf: list.Time.UTC(), Items: convert(rows[from:to], usageOf)}), err
}

// ListAccounts implements apiv1.ServerInterface.
func (s Server) ListAccounts(w http.ResponseWriter, r *http.Request, p apiv1.ListAccountsParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		if p.Order != nil && !p.Order.Valid() {
			return reply{}, fault.Usage.Errorf("order %q: must be size, name, quota, trash or growth", *p.Order)
		}
		return listUsage(r, c, p.Offset, p.Limit, func(all accountlist.Survey) []accountlist.Row {
			return accountlist.Search(all.Accounts, accountlist.Query(s.Desk.Store, valueOf(p.Q)), accountlist.Order(valueOf(p.Order)))
		})
	})
}

// ListDomains implements apiv1.ServerInterface.
func (s Server) ListDomains(w http.ResponseWriter, r *http.Request, p apiv1.ListDomainsParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		return listUsage(r, c, p.Offset, p.Limit, func(all accountlist.Survey) []accountlist.Row {
			return accountlist.Search(all.Domains, "", accountlist.ByQuota)
		})
	})
}

// GetAccount implements apiv1.ServerInterface.
func (s Server) GetAccount(w http.ResponseWriter, r *http.Request, p apiv1.GetAccountParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		row, err := c.Usage(r.Context(), p.Name)
		return ok(usageOf(row)), err
	})
}

// minQuota catches a size that was given in another unit than bytes.
const minQuota = 1 << 20

func limitsOf(bytes, files *uint64, confirmed bool) (account.Limits, error) {
	switch size := valueOf(bytes); {
	case max(size, valueOf(files)) > math.MaxInt64:
		return account.Limits{}, fault.Usage.Errorf("a limit must be below 2^63; 0 sets none")
	case size > 0 && size < minQuota && !confirmed:
		return account.Limits{}, account.Doubts{"quota_bytes is in bytes, and this quota is below 1 MiB"}
	}
	return account.Limits{Bytes: bytes, Files: files}, nil
}

// CreateAccount implements apiv1.ServerInterface.
func (s Server) CreateAccount(w http.ResponseWriter, r *http.Request, p apiv1.CreateAccountParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.NewAccount) (reply, error) {
		limits, err := limitsOf(body.QuotaBytes, body.QuotaFiles, valueOf(body.Confirm))
		if err != nil {
			return reply{}, err
		}
		created, err := c.Create(r.Context(), p.Name, desk.NewAccount{Limits: limits, Owner: valueOf(body.Owner), Confirm: valueOf(body.Confirm)})
		res := ok(usageOf(accountlist.NewRow(account.Name(p.Name), created.Usage)))
		if created.IsNew {
			res.status = http.StatusCreated
		}
		return res, err
	})
}

// SetQuota implements apiv1.ServerInterface.
func (s Server) SetQuota(w http.ResponseWriter, r *http.Request, p apiv1.SetQuotaParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.QuotaChange) (reply, error) {
		limits, err := limitsOf(body.QuotaBytes, body.QuotaFiles, valueOf(body.Confirm))
		if err != nil {
			return reply{}, err
		} else if limits == (account.Limits{}) {
			return reply{}, fault.Usage.Errorf("the request's body needs quota_bytes or quota_files")
		}
		e, err := c.SetQuota(r.Context(), p.Name, desk.QuotaChange{Limits: limits, Confirm: valueOf(body.Confirm)})
		return ok(usageOf(accountlist.NewRow(account.Name(p.Name), e.Usage))), err
	})
}

// RenameAccount implements apiv1.ServerInterface.
func (s Server) RenameAccount(w http.ResponseWriter, r *http.Request, p apiv1.RenameAccountParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.Rename) (reply, error) {
		if body.To == "" {
			return reply{}, fault.Usage.Errorf(`the request's body needs the new path in "to"`)
		}
		return reply{status: http.StatusNoContent}, c.Rename(r.Context(), p.Name, body.To)
	})
}

// RemoveAccount implements apiv1.ServerInterface.
func (s Server) RemoveAccount(w http.ResponseWriter, r *http.Request, p apiv1.RemoveAccountParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.Remove(r.Context(), p.Name, valueOf(p.Confirm)) })
	})
}
