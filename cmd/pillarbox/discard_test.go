package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/discard"
)

// harmless lists the commands that need no guard, by the reason.
var harmless = map[string]string{
	"it only reads": `status, health, df, usage, top, stats, where, pg dump, trash ls, trash rules, hold ls, tier ls, compression status,
		quota get, quota ls, s3 user ls, image ls, mon stat, osd tree, osd df, osd export, pool ls, pool rules, pool get,
		balancer status, token ls, auth ls, client ls, audit ls, backup ls, backup verify, key ls, key check, cache stats, profile, settings check,
		erase report, host ls, access ls, help, version`,
	"it changes settings or credentials, which hold no mail": `doctor, host renumber, reload, upgrade, compression on, compression off,
		quota set, quota rm, hashed-homes enable, s3 user create, s3 user suspend, s3 user enable, s3 user rm, s3 key create, s3 key rm,
		alerts set, alerts check, alerts test, access create, access revoke,
		s3 quota set, s3 grant, mon, mon rm, osd rejoin, osd down, osd set-nearfull-ratio, osd set-backfillfull-ratio, osd set-full-ratio, osd set-background-ratio,
		osd ok-to-stop, host reboot, quota warn, pool create, pool unset, tier rm, set, unset, token create, token rm, join, auth revoke, backup max-age, key encrypt, image map, leave`,
	"it only adds, and refuses a destination that is in use": `init, migrate, mon rebuild, rescue, trash restore, hold export, export, image create,
		erase cancel, image clone, key create, key rotate, key import, key check-copy, pg name-accounts, account create, account rename`,
	"it removes a copy only after it has stored another": `retire, osd in, osd out, osd reweight, osd crush reweight, osd crush move,
		osd crush set-device-class, osd crush rm-device-class, pool set, pool migrate, tier set, compression convert, balancer on,
		balancer off, scrub, key convert, key rewrap, skip-uids`,
	"it gives up a disk only behind the guard of 'osd rm'":                  `setup`,
	"it removes only caches, its own files, or unreferenced or lost chunks": `warmup, bench, pool check, verify, fsck`,
	"the other server or site keeps its mail until a guarded command":       `failover, promote, demote, replicate, osd`,
	"it deletes as a user does, subject to the trash and to holds":          `up, mount, s3, import, image rm, account rm, dashboard`,
	"it expires only deleted mail, after the retention that it is given":    `backup prune, ship, hold set`,
}

func TestEveryCommandIsGuardedOrHarmless(t *testing.T) {
	overrides := map[string]string{}
	for _, list := range harmless {
		for name := range strings.SplitSeq(list, ",") {
			overrides[strings.TrimSpace(name)] = ""
		}
	}
	for _, g := range discard.All {
		for _, name := range g.Commands {
			overrides[name] = g.Override
		}
	}
	for queue := newApp(io.Discard, io.Discard).VisibleCommands(); len(queue) > 0; queue = append(queue[1:], queue[0].Subcommands...) {
		cmd := queue[0]
		name := strings.TrimPrefix(cmd.HelpName, "pillarbox ")
		override, listed := overrides[name]
		delete(overrides, name)
		if isGroup := len(cmd.Subcommands) > 0 && len(cmd.Flags) == 0; !listed && !isGroup {
			t.Errorf("%q needs a guard in package discard, or a reason why it is harmless", name)
		}
		if override != "" && !slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool { return f.Names()[0] == override }) {
			t.Errorf("%q lacks its override --%s", name, override)
		}
	}
	for name := range overrides {
		t.Errorf("there is no command %q", name)
	}
}
