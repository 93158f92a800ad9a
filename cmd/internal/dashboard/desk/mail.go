package desk

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/audit"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/lostgroup"
)

// mailPath returns the path of a live or a removed account, or of a file or directory in it.
// It also accepts an existing account at another depth, such as a bucket.
func (d *Desk) mailPath(name account.Name, below string) (string, error) {
	if _, err := d.Store.FindAccount(name); errors.Is(err, objstore.NotFound) {
		if err := d.Store.CheckDepth(name); err != nil {
			return "", err
		}
	} else if err != nil {
		return "", err
	}
	if _, err := account.ParseName(below); below != "" && err != nil {
		return "", fault.Usage.Errorf("%q is not a path in the account", below)
	}
	path := filepath.Join(d.Store.Path(name), below)
	if resolved, err := mountpoint.Resolve(path); err != nil || resolved != path {
		return "", errLink(path)
	}
	return path, nil
}

func errLink(path string) error {
	return fault.Usage.Errorf("%q leads through a symbolic link or a file, which the dashboard does not follow", path)
}

// withMail checks the path again, because a job may have waited.
func (d *Desk) withMail(name account.Name, below string, progress func(done, total int64), fn func(lostmail.Account) error) error {
	path, err := d.mailPath(name, below)
	if err != nil {
		return err
	}
	m, err := admin.OpenTrash(path)
	if err != nil {
		return err
	}
	defer m.Close()
	if m.Path != path {
		return errLink(path)
	}
	return fn(lostmail.Account{Trash: m, Backups: d.findBackups, DovecotConf: d.Store.DovecotConf, Progress: progress, Log: d.Log})
}

// findBackups does as the commands do: the host's settings come first, and then the store's record of its last backup.
func (d *Desk) findBackups(ctx context.Context) (opt restore.Options, err error) {
	if opt.From, opt.KeyFile, err = d.Backups(); err == nil && opt.From == "" {
		opt.From, err = admin.LatestBackupLocation(ctx, d.Store.Point)
	}
	if err != nil || opt.From == "" {
		return opt, err
	}
	opt.KeyFile = cmp.Or(opt.KeyFile, admin.BackupKeyFile(ctx, d.Store.Point, opt.From))
	if opt.KeyFile == "" {
		return opt, errors.New("this server lacks the key file of the backups; name it in the server's backup settings")
	}
	opt.Erasures, err = admin.Erasures(ctx, d.Store.Point)
	return opt, err
}

// Trash is the contents of an account's trash.
type Trash struct {
	Path      string // of the account
	Retention time.Duration
	Items     []merge.Item
}

// Trash lists an account's deleted files. Shown gets them oldest first, and returns the part that needs senders and subjects.
func (c Caller) Trash(ctx context.Context, path string, period merge.Period, shown func([]merge.Item) []merge.Item) (Trash, error) {
	return admit(ctx, c, access.ViewMail, path, func(ctx context.Context, name account.Name) (t Trash, err error) {
		err = c.desk.withMail(name, "", nil, func(a lostmail.Account) error {
			t.Path = a.Trash.Path
			err := admin.With(ctx, admin.Selector{Path: t.Path}, func(s *admin.Store) error {
				rules, err := s.TrashRules(ctx)
				if err == nil {
					t.Retention = rules[0].Retention()
				}
				return err
			})
			if err != nil {
				return err
			}
			if t.Items, err = a.Trash.List(ctx, period, false); err != nil && !errors.Is(err, objstore.NotFound) {
				return err
			}
			items := shown(t.Items)
			if len(items) == 0 {
				return nil
			}
			if err := c.desk.recordLook(ctx, audit.ShowSubjects, name, "trash"); err != nil {
				return err
			}
			merge.ReadHeaders(ctx, items)
			for i := range items {
				items[i].Error = c.conceal(items[i].Error)
			}
			return nil
		})
		return t, err
	})
}

// SearchSummary is the result of a search without its messages.
type SearchSummary struct {
	Found      int      `json:"found"`
	Backups    int      `json:"backups"`
	Gaps       []string `json:"gaps"`
	Removed    bool     `json:"removed"`
	OtherOwner bool     `json:"other_owner"`
}

// Search starts lostmail.Account.Search. Found returns the messages.
func (c Caller) Search(ctx context.Context, path string, q lostmail.Query) (Job, error) {
	return admit(ctx, c, access.ViewMail, path, func(ctx context.Context, name account.Name) (Job, error) {
		if !q.Until.IsZero() && q.Until.Before(q.Since) {
			return Job{}, fault.Usage.Errorf("the period ends before it begins")
		}
		if _, err := c.desk.mailPath(name, ""); err != nil {
			return Job{}, err
		}
		if err := c.desk.recordLook(ctx, audit.SearchMail, name); err != nil { // even a count tells of the subjects
			return Job{}, err
		}
		return c.start(job.Spec{Kind: KindSearch, Request: q}, name, func(ctx context.Context, run job.Run) (Result, error) {
			if err := c.checkLinks(ctx, name); err != nil {
				return Result{}, err
			}
			origin, err := c.desk.originOf(ctx, name)
			if err != nil {
				return Result{}, err
			}
			s := &Search{ID: run.ID, Account: name, Query: q, owner: c.Hash, origin: origin}
			err = c.desk.withMail(name, "", run.Progress, func(a lostmail.Account) (err error) {
				s.Found, err = a.Search(ctx, q)
				return err
			})
			if err != nil {
				return Result{}, err
			}
			for i, m := range s.Messages {
				s.Messages[i].Problem = c.conceal(m.Problem)
			}
			s.Gaps = c.concealGaps(s.Gaps)
			c.desk.searches.add(s)
			return Result{Search: &SearchSummary{len(s.Messages), s.Backups, s.Gaps, s.Removed, s.OtherOwner}}, nil
		})
	})
}

// concealGaps keeps what was not searched, even if it conceals why.
func (c Caller) concealGaps(gaps []string) (shown []string) {
	for _, gap := range gaps {
		text := c.conceal(gap)
		if what, _, hasCause := strings.Cut(gap, " searched: "); text == access.Concealed && hasCause {
			text = c.conceal(what) + " searched: " + text
		}
		shown = append(shown, text)
	}
	return slices.Compact(shown)
}

func (c Caller) concealAll(texts []string) (shown []string) {
	for _, text := range texts {
		shown = append(shown, c.conceal(text))
	}
	return slices.Compact(shown)
}

// Found returns a finished search of the token.
func (c Caller) Found(ctx context.Context, id string) (*Search, error) {
	if err := c.Allow(access.ViewMail); err != nil {
		return nil, err
	}
	s, err := c.desk.searches.get(c.Hash, id)
	if err != nil {
		return nil, err
	}
	return admit(ctx, c, access.ViewMail, string(s.Account), func(ctx context.Context, name account.Name) (*Search, error) {
		if erased, err := c.desk.wasErased(ctx, name, s.origin); err != nil {
			return nil, err
		} else if erased {
			c.desk.searches.forget(id)
			return nil, objstore.NotFound.Errorf("the account was erased after the search")
		}
		if err := c.desk.recordLook(ctx, audit.ShowSubjects, name, "search"); err != nil {
			return nil, err
		}
		return s, nil
	})
}

// Backups starts lostmail.Account.Versions.
func (c Caller) Backups(ctx context.Context, path string) (Job, error) {
	return admit(ctx, c, access.ViewMail, path, func(_ context.Context, name account.Name) (Job, error) {
		if _, err := c.desk.Store.FindAccount(name); err != nil { // an old name would show the counts of a renamed account
			return Job{}, err
		}
		return c.start(job.Spec{Kind: KindBackups}, name, func(ctx context.Context, run job.Run) (r Result, err error) {
			err = c.desk.withMail(name, "", run.Progress, func(a lostmail.Account) (err error) {
				r.Backups, err = a.Versions(ctx)
				return err
			})
			for i, v := range r.Backups {
				r.Backups[i].Error = c.conceal(v.Error)
				if v.Error != "" {
					err = errors.New("some backups could not be compared")
				}
			}
			return r, err
		})
	})
}

// Restoration says what to restore. Without Search and Trash, that is lostmail.Account.RestoreAll.
type Restoration struct {
	Search   string // its ID
	Messages []int  // indexes into its messages; nil for all of them

	Trash *lostmail.TrashPart
	Below string // with Trash: a path in the account

	Folder                  string // the name of the folder for all messages; "" for their own
	SameOwner, WithoutFlags bool
}

// options accepts only a folder's name. A path could lead to another account.
func (r Restoration) options() (opt lostmail.Options, err error) {
	opt.SameOwner, opt.WithoutFlags = r.SameOwner, r.WithoutFlags
	if strings.HasPrefix(r.Folder, "/") {
		return opt, fault.Usage.Errorf("folder %q: must be a folder's name, such as Restored", r.Folder)
	}
	if r.Folder != "" {
		opt.To, err = merge.ParseFolder(r.Folder)
	}
	return opt, err
}

func (r Restoration) choose(s *Search, name account.Name) (messages []lostmail.Message, _ error) {
	switch {
	case s.Account != name:
		return nil, fault.Usage.Errorf("the search was in another account")
	case r.Messages == nil:
		return s.Messages, nil
	case len(r.Messages) == 0:
		return nil, fault.Usage.Errorf("no message is selected")
	}
	for _, i := range r.Messages {
		if i < 0 || i >= len(s.Messages) {
			return nil, fault.Usage.Errorf("the search has no message %d", i)
		}
		messages = append(messages, s.Messages[i])
	}
	return messages, nil
}

// Restore starts a restore. The job's Request is r, until the dashboard restarts.
func (c Caller) Restore(ctx context.Context, path string, r Restoration) (Job, error) {
	return admit(ctx, c, access.RestoreMail, path, func(_ context.Context, name account.Name) (Job, error) {
		run, err := c.planRestore(name, r)
		if err != nil {
			return Job{}, err
		}
		return c.start(job.Spec{Kind: KindRestore, Changes: true, Request: r}, name, func(ctx context.Context, j job.Run) (Result, error) {
			if err := c.checkLinks(ctx, name); err != nil {
				return Result{}, err
			}
			var o lostmail.Outcome
			err := c.desk.withMail(name, r.Below, j.Progress, func(a lostmail.Account) (err error) {
				o, err = run(ctx, a)
				return err
			})
			if err == nil {
				err = c.desk.checkOpen(ctx, name)
			}
			o.Notes, o.Failures = c.concealAll(o.Notes), c.concealFailures(o.Failures)
			return Result{Restore: &o}, err
		})
	})
}

// ErrClosed is the state of an account that is lost, or only partly restored.
var ErrClosed = errors.New("the account is closed, and its new mail is deferred, until a restore of the whole account has ended")

func (d *Desk) checkOpen(ctx context.Context, name account.Name) error {
	top, err := d.Store.Stat(ctx, name)
	if err == nil && lostgroup.DefersMail(top) {
		return ErrClosed
	}
	return err
}

// CheckOpen fails with ErrClosed if an account awaits the end of its restore.
func (c Caller) CheckOpen(ctx context.Context, path string) error {
	_, err := admit(ctx, c, access.ViewUsage, path, func(ctx context.Context, name account.Name) (none struct{}, _ error) {
		return none, c.desk.checkOpen(ctx, name)
	})
	return err
}

type restoreFunc func(context.Context, lostmail.Account) (lostmail.Outcome, error)

// planRestore refuses a bad request before it becomes a job.
func (c Caller) planRestore(name account.Name, r Restoration) (restoreFunc, error) {
	opt, err := r.options()
	if err != nil {
		return nil, err
	}
	if _, err := c.desk.mailPath(name, r.Below); err != nil {
		return nil, err
	}
	switch {
	case r.Trash != nil:
		return func(ctx context.Context, a lostmail.Account) (lostmail.Outcome, error) {
			return a.RestoreTrash(ctx, *r.Trash, opt)
		}, nil
	case r.Search == "" && r.Messages != nil:
		return nil, fault.Usage.Errorf("a list of messages needs the ID of their search")
	case r.Search == "":
		return func(ctx context.Context, a lostmail.Account) (lostmail.Outcome, error) { return a.RestoreAll(ctx, opt) }, nil
	}
	s, err := c.desk.searches.get(c.Hash, r.Search)
	if err != nil {
		return nil, err
	}
	opt.SameOwner = opt.SameOwner || s.Query.SameOwner
	messages, err := r.choose(s, name)
	return func(ctx context.Context, a lostmail.Account) (lostmail.Outcome, error) {
		return a.Restore(ctx, messages, opt)
	}, err
}

// concealPath returns "" for a path outside the token's domains.
func (c Caller) concealPath(path string) string {
	if c.Covers(strings.TrimPrefix(path, c.desk.Store.Point+"/")) {
		return path
	}
	return ""
}

func (c Caller) concealFailures(list []lostmail.Failure) []lostmail.Failure {
	for i, f := range list {
		list[i] = lostmail.Failure{Path: c.concealPath(f.Path), Error: c.conceal(f.Error)}
	}
	return list
}
