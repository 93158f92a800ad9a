package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// The audit log has two parts, so that a mail host's entries cannot displace the monitors' own.
const (
	PrefixAuditOwn      = db.PrefixRecord + "audit/mon/"
	PrefixAuditReported = db.PrefixRecord + "audit/host/"

	MaxAuditEntries = 50_000 // of each part
	maxAuditText    = 1024   // bytes of an entry's command
	maxActorText    = 128
	AuditPage       = 500
)

// Actor is the source of a change.
type Actor struct {
	Name string `json:"name,omitempty"` // of the certificate; empty on a single-node store
	Addr string `json:"addr,omitempty"`
	User string `json:"user,omitempty"` // as the calling program states it
}

type actorKey struct{}

// WithActor attributes the commands in ctx to an actor. Only such commands are audited.
func WithActor(ctx context.Context, a Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, a)
}

// ActorOf returns the argument of WithActor.
func ActorOf(ctx context.Context) (Actor, bool) {
	a, ok := ctx.Value(actorKey{}).(Actor)
	return a, ok
}

// AuditResult is the outcome of a change.
type AuditResult string

// The outcomes.
const (
	AuditDone    AuditResult = "done"
	AuditFailed  AuditResult = "failed"
	AuditUnknown AuditResult = "unknown" // the change began, and no outcome was recorded
)

// AuditResultOf classifies the error of a change.
func AuditResultOf(err error) AuditResult {
	switch {
	case err == nil:
		return AuditDone
	case errors.Is(err, objstore.Unavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return AuditUnknown
	}
	return AuditFailed
}

// AuditEntry records one change.
type AuditEntry struct {
	ID   string    `json:"id"` // sorts in the order of writing
	Time time.Time `json:"time"`
	Actor
	Command  string      `json:"command"`
	Result   AuditResult `json:"result"`
	Reported bool        `json:"reported,omitempty"` // by the host that made the change
}

// AuditAddCommand reports a change that did not pass through the monitors.
func AuditAddCommand(command string, result AuditResult) []string {
	words, _ := moncmd.AuditAdd.Encode(moncmd.AuditReport{Command: shorten(command, maxAuditText), Result: string(result)})
	return words
}

// IsAuditAddCommand reports whether words are the result of AuditAddCommand.
func IsAuditAddCommand(words []string) bool {
	return moncmd.AuditAdd.Begins(words)
}

// CommandText joins words, and quotes those that would be ambiguous.
func CommandText(words ...string) string {
	quoted := slices.Clone(words)
	for i, w := range words {
		if q := strconv.Quote(w); w == "" || q[1:len(q)-1] != w || strings.Contains(w, " ") {
			quoted[i] = q
		}
	}
	return strings.Join(quoted, " ")
}

func shorten(text string, limit int) string {
	if len(text) > limit {
		text = text[:limit-len("...")] + "..."
	}
	return strings.ToValidUTF8(text, "?")
}

// newAuditEntry makes an entry whose ID sorts after all earlier ones, whatever the clocks
// showed. The IDs decide which entries are deleted first.
func (m *Service) newAuditEntry(ctx context.Context, actor Actor, command string, result AuditResult) (AuditEntry, error) {
	now := m.Now().UTC()
	position := now.UnixNano()
	for _, prefix := range []string{PrefixAuditOwn, PrefixAuditReported} {
		later, err := m.DB.Get(ctx, fmt.Sprintf("%s%016x", prefix, position), clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithKeysOnly())
		if err != nil {
			return AuditEntry{}, fmt.Errorf("write the audit log: %w", err)
		}
		if n := len(later.Kvs); n > 0 {
			position = max(position, AuditPosition(string(later.Kvs[n-1].Key[len(prefix):]))+1)
		}
	}
	actor.User = shorten(actor.User, maxActorText)
	return AuditEntry{
		ID: fmt.Sprintf("%016x-%s", position, rand.Text()[:4]), Time: now,
		Actor: actor, Command: shorten(command, maxAuditText), Result: result,
	}, nil
}

// AuditPosition returns the number that begins an ID, or 0. As Unix nanoseconds, it
// is no earlier than the time of this entry or any before it.
func AuditPosition(id string) int64 {
	digits, _, _ := strings.Cut(id, "-")
	position, err := strconv.ParseInt(digits, 16, 64)
	if err != nil {
		return 0
	}
	return position
}

// Audited runs a change of the actor in ctx. It saves the entry first, so that no change goes unrecorded.
func (m *Service) Audited(ctx context.Context, command string, change func() error) error {
	actor, ok := ActorOf(ctx)
	if !ok {
		return change()
	}
	e, err := m.newAuditEntry(ctx, actor, command, AuditUnknown)
	if err != nil {
		return err
	}
	if err := m.saveAudit(ctx, e); err != nil {
		return err
	}
	err = change()
	e.Result = AuditResultOf(err)
	if err := m.finishAudit(ctx, e); err != nil {
		m.Log.Warn("cannot record the outcome of a change", "err", err)
	}
	return err
}

// AuditJoin does not fail the join, whose token is already used.
func (m *Service) AuditJoin(ctx context.Context, id pki.Identity, tokenHash string) {
	actor, _ := ActorOf(ctx)
	actor.Name = id.Name
	command := fmt.Sprintf("join as %s with token %.*s", id.Role, TokenIDLength, tokenHash)
	e, err := m.newAuditEntry(ctx, actor, command, AuditDone)
	if err == nil {
		err = m.finishAudit(ctx, e)
	}
	if err != nil {
		m.Log.Warn("cannot record a join", "err", err)
	}
}

// finishAudit saves an entry with its outcome. It also logs it, for log collectors.
func (m *Service) finishAudit(ctx context.Context, e AuditEntry) error {
	m.Log.Info("audit", "name", e.Name, "addr", e.Addr, "user", e.User, "command", e.Command, "result", e.Result)
	return m.saveAudit(ctx, e)
}

// saveAudit writes an entry, and deletes the oldest ones above the limit.
func (m *Service) saveAudit(ctx context.Context, e AuditEntry) error {
	prefix := PrefixAuditOwn
	if e.Reported {
		prefix = PrefixAuditReported
	}
	put, err := db.PutRecord(prefix+e.ID, e)
	if err != nil {
		return err
	}
	const mostRemoved = 4
	oldest, err := m.DB.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(mostRemoved), clientv3.WithSerializable())
	if err != nil {
		return fmt.Errorf("write the audit log: %w", err)
	}
	ops := []clientv3.Op{put}
	for i, kv := range oldest.Kvs {
		if key := string(kv.Key); oldest.Count-int64(i) > m.AuditLimit && key != prefix+e.ID {
			ops = append(ops, clientv3.OpDelete(key))
		}
	}
	if err := m.DB.Write(ctx, ops...); err != nil {
		return fmt.Errorf("write the audit log: %w", err)
	}
	return nil
}

// AuditAdd executes the command of that name.
func (m *Service) AuditAdd(ctx context.Context, req moncmd.AuditReport) (moncmd.None, error) {
	actor, _ := ActorOf(ctx)
	e, err := m.newAuditEntry(ctx, actor, req.Command, AuditResult(req.Result))
	if err != nil {
		return moncmd.None{}, err
	}
	if !slices.Contains([]AuditResult{AuditDone, AuditFailed, AuditUnknown}, e.Result) {
		return moncmd.None{}, fmt.Errorf("audit result %q: %w", e.Result, objstore.Invalid)
	}
	e.Reported = true
	return moncmd.None{}, m.finishAudit(ctx, e)
}

// AuditList executes the command of that name.
func (m *Service) AuditList(ctx context.Context, req moncmd.AuditPage) ([]AuditEntry, error) {
	page := []AuditEntry{}
	for _, prefix := range []string{PrefixAuditOwn, PrefixAuditReported} {
		end := clientv3.GetPrefixRangeEnd(prefix)
		if req.Before != "" {
			end = prefix + req.Before
		}
		// A descending range with a limit would load every value.
		keys, err := m.DB.Get(ctx, prefix, clientv3.WithRange(end), clientv3.WithKeysOnly())
		if err != nil {
			return nil, fmt.Errorf("read the audit log: %w", err)
		}
		if len(keys.Kvs) == 0 {
			continue
		}
		records, err := db.ReadRecords[AuditEntry](ctx, m.DB, string(keys.Kvs[max(0, len(keys.Kvs)-AuditPage)].Key), clientv3.WithRange(end))
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			page = append(page, r.Value)
		}
	}
	slices.SortFunc(page, func(a, b AuditEntry) int { return cmp.Compare(b.ID, a.ID) })
	return page[:min(len(page), AuditPage)], nil
}
