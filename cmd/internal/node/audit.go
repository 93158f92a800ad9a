package node

import (
	"context"
	"strconv"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/mon"
)

// auditTimeout limits the wait for the monitors, which the change itself did not need.
const auditTimeout = 3 * time.Second

// audit reports a change to the monitors, or else to the mount's log.
func (m *mount) audit(ctx context.Context, r adminapi.AuditRequest) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditTimeout)
	defer cancel()
	if err := m.Command(ctx, mon.AuditAddCommand(r.Command, r.Result), nil, &none{}); err != nil {
		actor, _ := mon.ActorOf(ctx)
		m.log.Warn("cannot add a change to the audit log", "user", actor.User, "command", r.Command, "result", r.Result, "err", err)
	}
}

// quotaCommand spells a change as the command that makes it.
func quotaCommand(c adminapi.QuotaChange) string {
	words := []string{"quota", "set", c.Dir.Path}
	if c.Bytes != nil {
		words = append(words, strconv.FormatUint(*c.Bytes, 10))
	}
	if c.Files != nil {
		words = append(words, "--files="+strconv.FormatUint(*c.Files, 10))
	}
	return mon.CommandText(words...)
}
