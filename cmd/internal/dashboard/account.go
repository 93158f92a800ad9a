package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// accountTimeout bounds the requests for one account's page.
const accountTimeout = time.Minute

type accountPage struct {
	frame
	Name  accountName
	Usage *accountRow // nil if the account does not exist or cannot be read
	Err   error       // why it cannot be read

	Closed bool // it awaits the end of a restore

	Filter string // the part of the URL that selects the trash's period and page

	MaySetQuota bool
	Form        quotaForm
	QuotaErr    error
	QuotaDoubts bool // QuotaErr asks for a confirmation
	Saved       bool

	Search  *searchForm // nil for a viewer, and for a domain
	Restore *restoreStatus
	Trash   *trashView // also nil during a restore
}

type quotaForm struct {
	Size, Files string
	Was         string // the limitID of the quota that the form has shown
}

// limitID identifies a quota. It is "" for none.
func limitID(limit quota.Amount) string {
	if limit == (quota.Amount{}) {
		return ""
	}
	return fmt.Sprint(limit.Bytes, "/", limit.Files)
}

type accountHandler func(http.ResponseWriter, *http.Request, desk.Caller, accountName)

// withAccount only reads the name. The desk judges it.
func withAccount(next accountHandler) pageHandler {
	return func(w http.ResponseWriter, r *http.Request, c desk.Caller) {
		ctx, cancel := context.WithTimeout(r.Context(), accountTimeout)
		defer cancel()
		next(w, r.WithContext(ctx), c, accountName(r.URL.Query().Get("name")))
	}
}

func (s *server) account(w http.ResponseWriter, r *http.Request, c desk.Caller, name accountName) {
	page, err := s.readAccount(r, c, name)
	if err != nil {
		s.refuse(w, c, err)
		return
	}
	page.Saved = r.URL.Query().Has("saved")
	s.render(w, http.StatusOK, "account", page)
}

// readAccount fails if the name is refused. The page shows all other errors.
func (s *server) readAccount(r *http.Request, c desk.Caller, name accountName) (*accountPage, error) {
	page := &accountPage{frame: s.frameOf(c, s.poller.current(time.Now()), "Accounts"), Name: name, Filter: placeQuery(r.URL)}
	page.Title = name.String()
	row, err := c.Usage(r.Context(), string(name))
	switch status, _ := desk.Classify(err); {
	case err == nil:
		page.Usage, page.Form = new(newAccountRow(row)), quotaForm{Size: exactSize(row.Limit.Bytes), Was: limitID(row.Limit)}
		if row.Limit.Files != 0 {
			page.Form.Files = strconv.FormatUint(row.Limit.Files, 10)
		}
	case errors.Is(err, objstore.NotFound):
		if err := s.desk.Store.CheckDepth(account.Name(name)); err != nil {
			return nil, err
		}
	case status < http.StatusInternalServerError:
		return nil, err
	default:
		page.Err = err
	}
	page.Closed = page.Usage != nil && errors.Is(c.CheckOpen(r.Context(), string(name)), desk.ErrClosed)
	page.MaySetQuota = c.May(c.QuotaAction(string(name)))
	if row.IsDomain || !c.May(access.ViewMail) {
		return page, nil
	}
	page.Search, page.Restore = &searchForm{Account: name}, lastRestore(c, name, page.Filter)
	if page.Restore == nil || !page.Restore.Running() {
		page.Trash = readTrash(r.Context(), c, name, r.URL)
	}
	return page, nil
}

func (s *server) setQuota(w http.ResponseWriter, r *http.Request, c desk.Caller, name accountName) {
	form := quotaForm{r.PostFormValue("size"), r.PostFormValue("files"), r.PostFormValue("was")}
	limit, err := form.parse()
	if !r.PostForm.Has("size") || !r.PostForm.Has("files") { // an unreadable form must not remove the quota
		err = errors.New("the form is incomplete or too large")
	}
	if err == nil {
		_, err = c.SetQuota(r.Context(), string(name), desk.QuotaChange{
			Limits: account.Limits{Bytes: &limit.Bytes, Files: &limit.Files}, Confirm: r.PostFormValue("confirm") == "true",
			IsCurrent: func(now quota.Amount) bool { return limitID(now) == form.Was || now == limit },
		})
	}
	if err == nil {
		http.Redirect(w, r, name.URL()+placeQuery(r.URL)+"&saved", http.StatusSeeOther)
		return
	}
	page, refusal := s.readAccount(r, c, name)
	if errors.Is(err, access.ErrForbidden) || refusal != nil {
		s.refuse(w, c, cmp.Or(refusal, err))
		return
	}
	page.QuotaErr = err
	_, page.QuotaDoubts = errors.AsType[account.Doubts](err)
	if !errors.Is(err, desk.ErrQuotaChanged) {
		page.Form = form
	}
	s.render(w, http.StatusUnprocessableEntity, "account", page)
}

// parse takes an empty field, 0 and "unlimited" as no limit.
func (f quotaForm) parse() (limit quota.Amount, err error) {
	size, files := limitText(f.Size), limitText(f.Files)
	limit.Bytes, err = units.ParseSize(size)
	// A forgotten unit would leave a quota of a few bytes, and the account's mail would be refused.
	if err != nil || limit.Bytes > math.MaxInt64 || limit.Bytes > 0 && units.LacksUnit(size) {
		return limit, fmt.Errorf("size %q: must be a number with a unit, such as 5 GiB", f.Size)
	}
	if limit.Files, err = units.ParseCount(files); err != nil {
		return limit, fmt.Errorf("files %q: must be a whole number, such as 5000 or 100k", f.Files)
	}
	return limit, nil
}

func limitText(field string) string {
	if field = strings.TrimSpace(field); field == "" || units.Unlimited(field) {
		return "0"
	}
	return field
}
