package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/ops/adminapi"
)

const (
	outcomeLifetime = 10 * time.Minute // on the account's page
	doubleClick     = 5 * time.Second  // in which the same button repeats no restore that has succeeded
	maxFailures     = 20               // that the page lists
)

// selection is the part of an account's trash that a button restores.
type selection struct {
	account accountName
	path    string // below the account; "" for all of it
	shallow bool   // without subfolders
	period  merge.Period

	withoutFlags bool // see merge.RestoreOptions
}

func (s selection) url() string {
	query := url.Values{"name": {string(s.account)}, "path": {s.path}, "shallow": {strconv.FormatBool(s.shallow)}}
	for key, t := range map[string]time.Time{"since": s.period.Since, "until": s.period.Until} {
		if !t.IsZero() {
			query.Set(key, t.UTC().Format(time.RFC3339Nano))
		}
	}
	if s.withoutFlags {
		query.Set("without-flags", "true")
	}
	return "/account/restore?" + query.Encode()
}

func parseSelection(account accountName, rawQuery string) (selection, error) {
	query, err := url.ParseQuery(rawQuery) // a dropped parameter would widen the selection
	if err != nil {
		return selection{}, err
	}
	s := selection{account: account, path: query.Get("path"), shallow: query.Get("shallow") == "true", withoutFlags: query.Get("without-flags") == "true"}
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

func (s *server) restore(w http.ResponseWriter, r *http.Request, name accountName) {
	sel, err := parseSelection(name, r.URL.RawQuery)
	var m *trash.Mount
	if err == nil {
		m, err = s.store.openPath(name, sel.path)
	}
	if err != nil {
		s.refuse(w, http.StatusBadRequest, err)
		return
	}
	done, err := s.restores.start(m, sel, actorOf(r))
	if err != nil {
		s.refuse(w, http.StatusConflict, err)
		return
	}
	await(r.Context(), done)
	s.index.invalidate()
	http.Redirect(w, r, name.URL()+periodQuery(r.URL), http.StatusSeeOther)
}

// restoreStatus is the progress or the outcome of a restore.
type restoreStatus struct {
	sel  selection
	done chan struct{} // closed when it has ended

	Running     bool
	Done, Total int64 // files

	Ended                      time.Time
	Restored, Existing, Failed int
	Notes                      []string
	Failures                   []merge.Item // the first ones
	LostFlags                  int          // the restored messages that may lack flags or keywords, unless the admin has accepted that
	Err                        error
}

// answers reports whether a request for sel only repeats this restore.
func (s *restoreStatus) answers(sel selection) bool {
	succeeded := s.Err == nil && s.Failed == 0
	return s.sel == sel && (s.Running || succeeded && time.Since(s.Ended) < doubleClick)
}

// WithoutFlagsURL repeats a restore that has refused to lose keywords, and accepts the loss. For any other, it is "".
func (s restoreStatus) WithoutFlagsURL() string {
	if !slices.ContainsFunc(s.Failures, func(it merge.Item) bool { return errors.Is(it.Cause, merge.ErrUnnamedKeywords) }) {
		return ""
	}
	s.sel.withoutFlags = true
	return s.sel.url()
}

// Progress is the gauge of a running restore.
func (s restoreStatus) Progress() *bar {
	return &bar{Percent: 100 * float64(s.Done) / float64(max(s.Total, 1))}
}

// restores runs restores in the background, one at a time for each account, so that
// they continue when the browser leaves.
type restores struct {
	work *background
	log  *slog.Logger

	mu        sync.Mutex
	byAccount map[accountName]*restoreStatus
}

// start takes over m. The channel is closed when the restore has ended.
func (r *restores) start(m *trash.Mount, sel selection, actor string) (<-chan struct{}, error) {
	done := make(chan struct{})
	status := &restoreStatus{sel: sel, done: done, Running: true}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch last := r.byAccount[sel.account]; {
	case last != nil && last.answers(sel):
		m.Close()
		return last.done, nil
	case last != nil && last.Running:
		m.Close()
		return nil, errors.New("another restore is running in this account; wait until it has ended")
	}
	r.byAccount[sel.account] = status
	r.work.start(func(ctx context.Context) {
		defer close(done)
		defer m.Close()
		result, err := m.Restore(adminapi.WithActor(ctx, actor), merge.RestoreOptions{
			Period: sel.period, Shallow: sel.shallow, WithoutFlags: sel.withoutFlags,
			Progress: func(done, total int64) {
				r.mu.Lock()
				defer r.mu.Unlock()
				status.Done, status.Total = done, total
			},
		})
		r.log.Info("restored from the trash", "path", m.Path, "files", len(result.Restored), "failed", len(result.Failed), "by", actor, "err", err)
		lost, onlyFlags := errors.AsType[merge.LostFlagsError](err)
		if onlyFlags {
			err = nil
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		*status = restoreStatus{
			sel: sel, done: done, LostFlags: int(lost),
			Ended: time.Now(), Restored: len(result.Restored), Existing: len(result.Existing), Failed: len(result.Failed),
			Failures: result.Failed[:min(len(result.Failed), maxFailures)], Notes: append(result.Notes, otherFileNotes(result.Other)...), Err: err,
		}
	})
	return done, nil
}

// status describes an account's running or recent restore, or returns nil.
func (r *restores) status(name accountName) *restoreStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byAccount, func(_ accountName, s *restoreStatus) bool { return !s.Running && time.Since(s.Ended) > outcomeLifetime })
	if s := r.byAccount[name]; s != nil {
		return new(*s)
	}
	return nil
}

// otherFileNotes names the first files that a restore left out because they are not mail.
func otherFileNotes(files []merge.Item) []string {
	if len(files) == 0 {
		return nil
	}
	var names []string
	for _, it := range files[:min(len(files), maxFailures)] {
		names = append(names, terminal.Quote(it.Name))
	}
	return []string{fmt.Sprintf("Files that are not mail stay in the trash (%d), including %s. Restore each with its own button.", len(files), strings.Join(names, ", "))}
}
