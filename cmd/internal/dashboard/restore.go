package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore/fault"
)

const (
	outcomeLifetime = 10 * time.Minute // on the account's page
	doubleClick     = 5 * time.Second  // in which the same button repeats no restore that has succeeded
	patience        = 2 * time.Second  // of a user who waits for a page
)

// selection is the part of an account's trash that a button restores.
type selection struct {
	account accountName
	path    string // below the account; "" for all of it
	shallow bool   // without subfolders
	period  merge.Period
}

func (s selection) url() string {
	query := url.Values{"name": {string(s.account)}, "path": {s.path}, "shallow": {strconv.FormatBool(s.shallow)}}
	for key, t := range map[string]time.Time{"since": s.period.Since, "until": s.period.Until} {
		if !t.IsZero() {
			query.Set(key, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return "/account/restore?" + query.Encode()
}

func parseSelection(account accountName, rawQuery string) (selection, error) {
	query, err := url.ParseQuery(rawQuery) // a dropped parameter would widen the selection
	if err != nil {
		return selection{}, err
	}
	s := selection{account: account, path: query.Get("path"), shallow: query.Get("shallow") == "true"}
	for key, t := range map[string]*time.Time{"since": &s.period.Since, "until": &s.period.Until} {
		if !query.Has(key) {
			continue
		}
		if *t, err = time.Parse(time.RFC3339Nano, query.Get(key)); err != nil {
			return s, fmt.Errorf("%s %q: must be a time in the format of RFC 3339", key, query.Get(key))
		}
	}
	return s, nil
}

// parseRestoration reads what a button restores: an earlier job's selection again, messages of a search,
// a whole account, or a part of the trash.
func parseRestoration(r *http.Request, c desk.Caller, name accountName) (desk.Restoration, error) {
	if err := r.ParseForm(); err != nil {
		return desk.Restoration{}, err
	}
	switch query := r.URL.Query(); {
	case query.Has("repeat"):
		earlier, err := c.Job(r.Context(), query.Get("repeat"), 0)
		again, known := earlier.Request.(desk.Restoration)
		if err != nil || !known || earlier.Account != string(name) {
			return again, errors.New("the earlier restore is no longer known; select the mail again")
		}
		return again, nil
	case query.Has("search"):
		found := desk.Restoration{Search: query.Get("search"), Folder: r.PostForm.Get("folder")}
		i, err := strconv.Atoi(r.PostForm.Get("message"))
		namesOne := err == nil
		namesAny := namesOne || r.PostForm.Has("all")
		if found.Search == "" || !namesAny {
			return found, errors.New("the form names no message")
		}
		if namesOne {
			found.Messages = []int{i}
		}
		return found, nil
	case query.Has("whole"):
		return desk.Restoration{}, nil
	}
	sel, err := parseSelection(name, r.URL.RawQuery)
	return desk.Restoration{Trash: &lostmail.TrashPart{Period: sel.period, Shallow: sel.shallow}, Below: sel.path}, err
}

func (s *server) restore(w http.ResponseWriter, r *http.Request, c desk.Caller, name accountName) {
	what, err := parseRestoration(r, c, name)
	if err != nil {
		s.refuse(w, c, fault.Usage.Errorf("%w", err))
		return
	}
	what.SameOwner = what.SameOwner || r.URL.Query().Get("same-owner") == "true"
	what.WithoutFlags = what.WithoutFlags || r.URL.Query().Get("without-flags") == "true"
	if last := lastRestore(c, name, ""); last == nil || !last.answers(what) {
		started, err := c.Restore(r.Context(), string(name), what)
		if err == nil {
			_, err = c.Job(r.Context(), started.ID, patience)
		}
		if err != nil {
			s.refuse(w, c, err)
			return
		}
	}
	back := name.URL()
	if what.Search != "" {
		back = foundURL(name, what.Search)
	}
	http.Redirect(w, r, back+placeQuery(r.URL), http.StatusSeeOther)
}

// restoreStatus is the progress or the outcome of a restore.
type restoreStatus struct {
	desk.Job
	lostmail.Outcome
	place string // see placeQuery
}

// lastRestore describes the token's running or recent restore in an account, or returns nil.
func lastRestore(c desk.Caller, name accountName, place string) *restoreStatus {
	jobs, _ := c.Jobs() // a refused token has none to show
	for _, j := range jobs {
		if j.Kind != desk.KindRestore || j.Account != string(name) {
			continue
		}
		s := &restoreStatus{Job: j, place: place}
		if j.Result.Restore != nil {
			s.Outcome = *j.Result.Restore
		}
		if s.Running() || time.Since(j.Ended) < outcomeLifetime {
			return s
		}
	}
	return nil
}

// answers reports whether a request only repeats this restore, which has just succeeded.
func (s restoreStatus) answers(what desk.Restoration) bool {
	return s.State == job.Done && time.Since(s.Ended) < doubleClick && reflect.DeepEqual(s.Request, what)
}

// Running reports whether the restore has not ended.
func (s restoreStatus) Running() bool { return s.State == job.Running }

// Stopped returns why the restore has not run to its end, or "".
func (s restoreStatus) Stopped() string {
	if strings.HasPrefix(s.Error, lostmail.ErrIncomplete.Error()) {
		return ""
	}
	return s.Error
}

// RepeatURL repeats the restore with an option.
func (s restoreStatus) RepeatURL(option string) string {
	return accountName(s.Account).Route("/restore") + "&repeat=" + s.ID + "&" + option + "=true" + s.place
}

func progressOf(j desk.Job) *bar {
	return &bar{Percent: 100 * float64(j.Done) / float64(max(j.Total, 1))}
}

// Progress is the gauge of a running restore.
func (s restoreStatus) Progress() *bar { return progressOf(s.Job) }
