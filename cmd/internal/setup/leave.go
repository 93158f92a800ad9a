package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/internal/migrate/migration"
	"pillarbox/internal/monitoring/alert"
	"pillarbox/mon/monapi"
)

// departure ends a host's use of the mount. The mail servers' drop-ins and the immutable mount point keep
// mail from bouncing or landing in a bare directory, so they go only once no server needs the store.
type departure struct {
	*Plan
	point   string
	mounted bool // the store is on point
	bare    bool // point is an empty directory that has had the store
}

func newDeparture(p *Plan) (*departure, error) {
	d := &departure{Plan: p, point: p.host.settings.Get("mount", "mountpoint")}
	if d.point == "" {
		return d, nil
	}
	if resolved, err := mountpoint.Resolve(d.point); err == nil { // a mount without a quorum can fail
		d.point = resolved
	}
	entry, err := mountpoint.At(d.point)
	_, d.mounted = entry.Dir()
	d.bare = mountpoint.LastStore(d.point) != "" && mountpoint.Check(d.point, false) == nil
	return d, err
}

// PrepareLeaving plans to run this host's mail servers without the mount. With forced, obstacles become warnings.
func PrepareLeaving(ctx context.Context, env Env, forced bool) (*Plan, error) {
	return newPlan(env, func(p *Plan) error {
		d, err := newDeparture(p)
		if err != nil {
			return err
		}
		live, err := mountpoint.Live()
		if err != nil {
			return err
		}
		if len(live) > 0 && !active(ctx, mountService.unit()) {
			return fmt.Errorf("%s was not mounted by %s; see \"Without the service\" in docs/guides/leaving.md", live[0], mountUnitName)
		}
		needs := d.dependence(ctx)
		obstacles := d.obstacles(ctx, needs)
		if len(obstacles) > 0 && !forced {
			return fmt.Errorf("this host still needs the store: %s; follow docs/guides/leaving.md, or add --force", strings.Join(obstacles, "; "))
		}
		for _, text := range obstacles {
			p.warn(text)
		}
		if len(needs.Others) > 0 {
			p.warn("the store keeps files that are not mail, in " + firstOf(needs.Others))
		}
		d.addRelease(forced)
		d.addRevocation()
		return nil
	})
}

// PrepareUninstall plans what must precede the removal of the package. If the store is known to be empty and
// unused, the host leaves it. Otherwise the mail servers that use it stay stopped, so that senders try again later.
func PrepareUninstall(ctx context.Context, env Env) (*Plan, error) {
	return newPlan(env, func(p *Plan) error {
		d, err := newDeparture(p)
		if err != nil {
			return err
		}
		const advice = `see "If you removed the package too early" in docs/guides/leaving.md`
		unit := mountService.unit()
		mountedByUnit := d.mounted && (active(ctx, unit) || enabled(ctx, unit))
		if !d.bare && !mountedByUnit {
			if files := dependentFiles(); len(files) > 0 {
				p.warn("some services cannot start without Pillarbox, because of " + strings.Join(files, ", "))
			}
			return nil
		}
		needs := d.dependence(ctx)
		reasons := slices.Concat(needs.Remaining, d.obstacles(ctx, needs))
		if len(needs.Others) > 0 {
			reasons = append(reasons, needs.Others[0]+" has files")
		}
		if !d.mounted {
			reasons = append(reasons, "the store is not mounted")
		}
		if len(reasons) == 0 {
			d.addRelease(false)
			return nil
		}
		p.warn(fmt.Sprintf("%s stays immutable, and its mail servers cannot start, because %s; install the package again, and %s", d.point, reasons[0], advice))
		d.addProtection(needs.Servers)
		return nil
	})
}

func firstOf(list []string) string {
	if len(list) == 1 {
		return list[0]
	}
	return fmt.Sprintf("%s (and %d more)", list[0], len(list)-1)
}

func (d *departure) dependence(ctx context.Context) (needs migration.Dependence) {
	store := mailimport.Store{Point: d.point}
	var storeErr error
	switch {
	case d.mounted:
		store, storeErr = admin.ImportTarget(ctx, d.point)
	case enabled(ctx, mountService.unit()) || len(dependentFiles()) > 0: // otherwise an earlier run has checked it
		storeErr = errors.New("the store is not mounted, and may have mail; start pillarbox-mount")
	}
	dovecots, err := dovecotsInService(ctx)
	if d.mounted || d.bare {
		store.Point = d.point
		needs = migration.CheckDependence(ctx, store, d.point, dovecots)
	}
	if err := cmp.Or(storeErr, err); err != nil {
		needs.Unknown = append(needs.Unknown, err.Error())
	}
	return needs
}

// dovecotsInService includes a stopped server that would start at the next boot.
func dovecotsInService(ctx context.Context) ([]*dovecot.Server, error) {
	servers, err := dovecot.Running(ctx)
	if err != nil || active(ctx, "dovecot") || !enabled(ctx, "dovecot") {
		return servers, err
	}
	settings, err := dovecot.ReadSettings(ctx, "")
	if settings != nil {
		servers = append(servers, &dovecot.Server{Settings: settings})
	}
	return servers, err
}

const keepalivedFile = "/etc/keepalived/keepalived.conf"

var mailHostCheck = regexp.MustCompile(`(?m)^\s*script\s.*/pillarbox/keepalived/check-mail-host`)

func (d *departure) obstacles(ctx context.Context, needs migration.Dependence) []string {
	if needs.HasMailboxes && len(needs.Remaining) > 0 {
		return []string{"it serves mailboxes, and " + firstOf(needs.Remaining)}
	}
	list := slices.Concat(needs.OldPaths, needs.Unknown)
	for _, file := range dependentFiles() {
		if !isServerDropIn(file) {
			list = append(list, file+" depends on the mount, and its service cannot be checked")
		}
	}
	text, _ := os.ReadFile(keepalivedFile) // most hosts have none
	if mailHostCheck.Match(text) && (active(ctx, "keepalived") || enabled(ctx, "keepalived")) {
		list = append(list, keepalivedFile+" runs check-mail-host, which gives up the floating address without the mount")
	}
	return list
}

func (d *departure) addRelease(forced bool) {
	if d.mounted {
		d.add("reload the mail servers, and check again", func(ctx context.Context) error {
			if err := reloadMailServers(ctx); err != nil || forced {
				return err
			}
			// A server with its old settings may have created an account since the first check.
			needs := d.dependence(ctx)
			if list := append(d.obstacles(ctx, needs), needs.Unloaded...); len(list) > 0 {
				return errors.New(strings.Join(list, "; "))
			}
			return nil
		})
	}
	for _, file := range dependentFiles() {
		d.add("remove the mount from "+file, func(context.Context) error { return removeDependency(file) })
	}
	if isStore(d.host.settings.Get("mount", "data")) && exists(alert.StateDir) { // a single-node store ends with its mount
		d.add("turn alerts off", stopAlerts)
	}
	d.add("stop and disable the mount", func(ctx context.Context) error {
		if err := systemctl(ctx, "daemon-reload"); err != nil { // the mail servers would stop with the mount
			return err
		}
		return cmp.Or(disable(ctx, "pillarbox-dashboard"), disable(ctx, mountService.unit()))
	})
	if d.mounted || d.bare {
		d.add("remove the mount point "+d.point, func(context.Context) error {
			err := mountpoint.Remove(d.point)
			if errors.Is(err, syscall.ENOTEMPTY) {
				return errors.New("the mount has hidden some files there, which may be mail; move them away, and remove the directory")
			}
			return err
		})
	}
}

func reloadMailServers(ctx context.Context) error {
	for _, units := range serverUnits {
		if i := slices.IndexFunc(units, func(unit string) bool { return active(ctx, unit) }); i >= 0 {
			if err := systemctl(ctx, "reload-or-restart", units[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// addRevocation tells the cluster that the mount will not return. Otherwise it looks like that of a host that is down.
func (d *departure) addRevocation() {
	h := d.host
	dir, host := h.confDir(mountService), h.joinedName()
	name := confOf(dir).Name
	shared := slices.ContainsFunc(services, func(s service) bool { return s != mountService && h.confDir(s) == dir })
	switch {
	case name == "":
	case !h.isAdmin():
		d.warn("the cluster expects this mount until you run 'pillarbox retire " + host + "' on a server")
	case name != mountService.clientName(host) || shared:
		d.warn("the cluster expects this mount until you run 'pillarbox auth revoke " + name + "'; first check that nothing else uses that name")
	default:
		d.add("revoke the mount's credentials", func(ctx context.Context) error {
			if _, err := call(ctx, d.cluster, monapi.AuthRevoke, monapi.Target{Name: name, Force: true}); err != nil {
				return err
			}
			d.Revoked = append(d.Revoked, name)
			return removeCredentials(dir)
		})
	}
}

func (d *departure) addProtection(servers []string) {
	for _, server := range servers {
		d.add("stop "+server+" until the store is mounted again", func(ctx context.Context) (err error) {
			for _, unit := range serverUnits[server] {
				err = cmp.Or(err, stopUntilMounted(ctx, unit))
			}
			return err
		})
	}
	// After a reinstallation, the default settings must not replace the copy.
	if saved := settingsFile + ".saved"; d.mounted || !exists(saved) {
		d.add("copy the settings to "+saved, func(ctx context.Context) error {
			_, err := command(ctx, "cp", "-p", settingsFile, saved)
			return err
		})
	}
}
