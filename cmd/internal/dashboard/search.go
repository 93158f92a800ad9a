package dashboard

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore/fault"
)

// searchForm has the fields of "Bring mail back".
type searchForm struct {
	Account               accountName
	Subject, From, Folder string
	Since, Until          string // days in the dashboard's time zone; both are included

	SameOwner, OfferSameOwner bool
}

func formOf(name accountName, q lostmail.Query) *searchForm {
	dayOf := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.Local().Format(time.DateOnly)
	}
	return &searchForm{Account: name, Subject: q.Subject, From: q.From, Folder: q.Folder, Since: dayOf(q.Since), Until: dayOf(q.Until), SameOwner: q.SameOwner}
}

func parseSearch(r *http.Request) (q lostmail.Query, _ error) {
	if err := r.ParseForm(); err != nil {
		return q, fault.Usage.Errorf("%w", err)
	}
	form := r.PostForm
	q = lostmail.Query{Subject: form.Get("subject"), From: form.Get("from"), Folder: form.Get("folder"), SameOwner: form.Get("same-owner") == "true"}
	for key, t := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if form.Get(key) == "" {
			continue
		}
		day, err := time.ParseInLocation(time.DateOnly, form.Get(key), time.Local)
		if err != nil {
			return q, fault.Usage.Errorf("%q is not a day such as 2026-03-01", form.Get(key))
		}
		*t = day
	}
	if !q.Until.IsZero() {
		q.Until = q.Until.AddDate(0, 0, 1).Add(-time.Nanosecond)
	}
	return q, nil
}

func foundURL(name accountName, search string) string {
	return name.Route("/found") + "&search=" + url.QueryEscape(search)
}

func (s *server) search(w http.ResponseWriter, r *http.Request, c desk.Caller, name accountName) {
	q, err := parseSearch(r)
	if err != nil {
		s.refuse(w, c, err)
		return
	}
	started, err := c.Search(r.Context(), string(name), q)
	if err != nil {
		s.refuse(w, c, err)
		return
	}
	http.Redirect(w, r, foundURL(name, started.ID), http.StatusSeeOther)
}

type foundPage struct {
	frame
	Search    *searchForm
	Searching *bar // nil once the search has ended
	Err       error

	Found      *desk.Search // also nil during a restore
	Rows       []foundRow
	Pager      pager
	RestoreURL string
	Restore    *restoreStatus
}

type foundRow struct {
	lostmail.Message
	ID     int
	IsBack bool
}

func (s *server) found(w http.ResponseWriter, r *http.Request, c desk.Caller, name accountName) {
	id := r.URL.Query().Get("search")
	search, err := c.Job(r.Context(), id, patience)
	if err == nil && (search.Kind != desk.KindSearch || search.Account != string(name)) {
		err = fault.Usage.Errorf("the link does not lead to a search in this account")
	}
	if err != nil {
		s.refuse(w, c, err)
		return
	}
	query, _ := search.Request.(lostmail.Query) // a restart forgets it
	page := &foundPage{frame: s.frameOf(c, s.poller.current(time.Now()), "Accounts"), Search: formOf(name, query)}
	page.Title, page.RestoreURL = name.String(), name.Route("/restore")+"&search="+id+placeQuery(r.URL)
	if last := lastRestore(c, name, placeQuery(r.URL)); last != nil && last.Started.After(search.Started) {
		page.Restore = last
	}
	switch {
	case search.State == job.Running:
		page.Searching = progressOf(search)
	case search.State != job.Done:
		page.Err = errors.New(search.Error)
	case page.Restore == nil || !page.Restore.Running():
		page.Found, page.Err = c.Found(r.Context(), id)
	}
	if page.Found != nil {
		page.Search.OfferSameOwner = page.Found.OtherOwner
		page.addRows(r.URL, c)
	}
	s.render(w, http.StatusOK, "found", page)
}

func (p *foundPage) addRows(at *url.URL, c desk.Caller) {
	var restored []desk.Restoration
	jobs, _ := c.Jobs() // without them, each row has its button
	for _, j := range jobs {
		if what, is := j.Request.(desk.Restoration); is && j.State == job.Done && what.Search == p.Found.ID {
			restored = append(restored, what)
		}
	}
	messages, pager := paginate(p.Found.Messages, at)
	for i, m := range messages {
		id := int(pager.First) - 1 + i
		isBack := slices.ContainsFunc(restored, func(what desk.Restoration) bool { return what.Messages == nil || slices.Contains(what.Messages, id) })
		p.Rows = append(p.Rows, foundRow{m, id, isBack})
	}
	p.Pager = pager
}
