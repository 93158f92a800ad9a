package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/mon/member"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// quorumTime is how long monitors that listen may need to respond.
const quorumTime = 10 * time.Second

// renumbering adapts this host to new addresses of the servers. It needs no monitor.
type renumbering struct {
	*Plan
	moves    Moves
	from, to string        // this host's address; "" on a mail host
	cm       *objstore.Map // nil if no monitor responds
}

// PrepareRenumbering plans this host's part of a change of addresses.
func PrepareRenumbering(ctx context.Context, env Env, moves Moves) (*Plan, error) {
	return newPlan(env, func(p *Plan) error { return p.renumber(ctx, moves) })
}

func (p *Plan) renumber(ctx context.Context, moves Moves) (err error) {
	h := p.host
	r := &renumbering{Plan: p, moves: moves, from: h.daemonAddress()}
	if len(r.dirs()) == 0 {
		return fault.Usage.Errorf("%s names no directory that belongs to a cluster; a single-node store has no address to change", settingsFile)
	}
	if r.cm, err = r.findMap(ctx); err != nil {
		return err
	}
	if h.name = h.joinedName(); r.cm != nil {
		h.adoptName(r.cm)
	}
	if r.from != "" {
		r.to = cmp.Or(moves[h.name], r.from)
	}
	if err := cmp.Or(r.checkNames(), r.moves.checkResolution(ctx), r.checkAddress(ctx), r.checkReuse()); err != nil {
		return err
	}
	r.editSettings()
	r.addSteps(ctx)
	return p.checkSettings()
}

// dirs lists the host's readable directories that belong to the cluster, with the daemons' first.
func (r *renumbering) dirs() []string {
	var dirs []string
	for _, d := range r.host.disks() {
		dirs = append(dirs, d.dir)
	}
	dirs = append(append(dirs, r.host.memberDirs()...), r.host.confDir(replicateService))
	fsid := confOf(r.host.credentials()).FSID
	return slices.DeleteFunc(dirs, func(dir string) bool {
		own := confOf(dir).FSID
		return own == "" || fsid != "" && own != fsid
	})
}

// credentials returns the directory with which to read the cluster map.
func (r *renumbering) credentials() string { return cmp.Or(r.host.credentials(), r.dirs()[0]) }

// findMap asks at the old and the new addresses at once. It returns nil if no monitor has a quorum.
func (r *renumbering) findMap(ctx context.Context) (*objstore.Map, error) {
	addrs := listening(ctx, r.moves.monitors(confOf(r.credentials()).Mons))
	if len(addrs) == 0 {
		return nil, context.Cause(ctx)
	}
	mons, err := connect(r.credentials(), addrs...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = mons.Close() }() // only a query was sent
	attempt, cancel := context.WithTimeout(ctx, quorumTime)
	defer cancel()
	cm, err := mons.Map(attempt)
	if errors.Is(err, objstore.Unavailable) {
		return nil, context.Cause(ctx)
	}
	return cm, err
}

func (r *renumbering) checkNames() error {
	if r.cm == nil {
		return nil
	}
	for _, name := range r.moves.pending(r.cm) {
		server := removal{Plan: r.Plan}
		if server.find(name, r.cm, nil); server.empty() && (name != r.host.name || r.from == "") {
			return fault.Usage.Errorf("the cluster has no server %s; see 'pillarbox host ls', and leave out the mail hosts, which may have any address", name)
		}
	}
	return nil
}

func (r *renumbering) checkAddress(ctx context.Context) error {
	name := r.host.name
	switch {
	case r.from == "":
	case r.moves[name] != "":
		if err := checkOwnAddress(ctx, name+"=", r.to); err != nil {
			return fmt.Errorf("%w; configure the network first", err)
		}
	case isGone(r.from):
		return fault.Usage.Errorf("this host no longer has the address %s; add %s=ADDRESS", r.from, name)
	}
	return nil
}

// checkReuse refuses to pass an address from one server to another. etcd stops a monitor whose message reaches the wrong member.
func (r *renumbering) checkReuse() error {
	guessed := confOf(r.host.monDir()).PeerSearch // an earlier run may have had a typing error
	taken := slices.DeleteFunc(confOf(r.credentials()).Mons, func(addr string) bool { return slices.Contains(guessed, hostOf(addr)) })
	if r.cm != nil {
		taken = monitorAddrs(r.cm)
	}
	for name, addr := range r.moves {
		own := name == r.host.name
		getsOurs := !own && addr == r.from
		takesAnothers := own && r.to != r.from && slices.ContainsFunc(taken, func(mon string) bool { return hostOf(mon) == addr })
		if getsOurs || takesAnothers {
			return fault.Usage.Errorf("%s=%s: the cluster knows another server at this address; move that server to an unused address first", name, addr)
		}
	}
	return nil
}

// moved returns the new form of an address at which this host listens.
func (r *renumbering) moved(addr string) string {
	if r.from == "" || hostOf(addr) != r.from {
		return addr
	}
	return net.JoinHostPort(r.to, portOf(addr))
}

func (r *renumbering) editSettings() {
	s := r.host.settings
	edit := func(table string) (changed bool) {
		for _, key := range []string{"addr", "peer-addr", "metrics"} {
			if old := s.Get(table, key); r.moved(old) != old {
				s.Set(table, key, r.moved(old))
				changed = true
			}
		}
		return changed
	}
	edit("mon")
	edit("osd")
	for _, d := range r.host.disks() {
		edit(d.table())
	}
	for _, other := range append([]service{replicateService, {table: "dashboard"}}, services...) {
		if edit(other.table) {
			r.warn("[" + other.table + "] also gets the new address; afterwards, run 'systemctl try-reload-or-restart " + other.unit() + "'")
		}
	}
	for _, dir := range r.dirs() {
		for _, addr := range []string{confOf(dir).Addr, confOf(dir).PeerAddr} {
			if addr != "" && r.from != r.to && hostOf(r.moved(addr)) != r.to {
				r.warn(confOf(dir).Name + " keeps " + addr + ", which is not this host's main address")
			}
		}
	}
}

func (r *renumbering) addSteps(ctx context.Context) {
	var units, running []string
	add := func(unit, dir string) {
		switch up := active(ctx, unit); {
		case up && r.from == r.to && r.cm != nil: // it learns the addresses from the map
			running = append(running, dir)
		case slices.Contains(r.dirs(), dir) && (up || enabled(ctx, unit) || starting(ctx, unit)):
			units = append(units, unit)
		}
	}
	for _, d := range r.host.disks() {
		add(d.unit(), d.dir)
	}
	add(monUnit, r.host.monDir())
	if len(units) > 0 {
		r.add("stop this host's monitor and OSDs", func(ctx context.Context) error { return systemctl(ctx, append([]string{"stop"}, units...)...) })
	}
	r.add("save the new addresses", func(context.Context) error { return r.save(running) })
	if len(units) > 0 {
		r.add("start them at "+r.to, func(ctx context.Context) error {
			return systemctl(ctx, append([]string{"start", "--no-block"}, units...)...) // they are ready only with a quorum
		})
	}
	r.add("wait for the cluster", r.awaitCluster)
}

// save changes the directory that daemonAddress reads after the other daemons', so that an interrupted run can continue.
func (r *renumbering) save(running []string) error {
	if r.host.settings.Changed() {
		if err := r.host.settings.Save(); err != nil {
			return err
		}
	}
	for _, dir := range r.dirs() {
		conf, err := member.ReadConf(dir)
		if err != nil {
			return err
		}
		if slices.Contains(running, dir) {
			continue
		}
		conf.Addr, conf.PeerAddr = r.moved(conf.Addr), r.moved(conf.PeerAddr)
		if r.cm != nil { // the directory's own list may be out of date
			conf.Mons = monitorAddrs(r.cm)
		}
		for i, addr := range conf.Mons {
			conf.Mons[i] = r.moved(addr)
		}
		if conf.Mons = r.moves.monitors(conf.Mons); conf.PeerAddr != "" {
			conf.PeerSearch = r.moves.addresses()
		}
		if err := conf.Save(dir); err != nil {
			return err
		}
	}
	return nil
}

// awaitCluster does not wait for servers that have yet to run the command, so that an admin can visit one after the other.
func (r *renumbering) awaitCluster(ctx context.Context) error {
	explain := sync.OnceFunc(func() {
		r.env.Progress("  no quorum yet; if other servers have moved too, repeat the command with all of them")
	})
	for began := time.Now(); ; {
		cm, err := r.findMap(ctx)
		if err != nil {
			return err
		}
		pending := r.moves.pending(cmp.Or(cm, &objstore.Map{}))
		if cm != nil && len(pending) == 0 && r.isAnnounced(cm) {
			return r.finish(ctx, cm)
		}
		absent := slices.DeleteFunc(slices.Clone(pending), func(name string) bool { return name == r.host.name || hasStarted(ctx, r.moves[name]) })
		peer := confOf(r.host.monDir()).PeerAddr
		switch started := peer == "" || accepts(ctx, peer); {
		case started && len(absent) > 0:
			r.Pending = absent
			return nil
		case time.Since(began) < 2*patience:
			if cm == nil && time.Since(began) > 2*quorumTime {
				explain()
			}
		case !started:
			return fmt.Errorf("%s did not start: %s", monUnit, lastLogLine(ctx, monUnit))
		case cm == nil:
			return errors.New("the monitors have no quorum; name every server that has moved, and check the firewall and 'systemctl status pillarbox-mon' on each")
		default:
			return fmt.Errorf("the monitors do not list the new address of %s; check \"systemctl status 'pillarbox-*'\" there", cmp.Or(strings.Join(pending, ", "), r.host.name))
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// hasStarted reports whether a daemon listens on one of setup's ports of a host, which needs no quorum.
func hasStarted(ctx context.Context, host string) bool {
	return len(listening(ctx, []string{withPort(host, monPort+1), withPort(host, firstOSDPort)})) > 0
}

// isAnnounced reports whether the map has the address of this host's monitor, if there is one.
func (r *renumbering) isAnnounced(cm *objstore.Map) bool {
	conf := confOf(r.host.monDir())
	return !slices.ContainsFunc(cm.Mons, func(info objstore.MonInfo) bool { return info.Name == conf.Name && info.Addr != conf.Addr })
}

func (r *renumbering) finish(ctx context.Context, cm *objstore.Map) error {
	for _, dir := range r.dirs() {
		if conf := confOf(dir); conf.Name != "" && conf.Addr == "" { // a daemon writes its own directory
			conf.Mons = monitorAddrs(cm)
			if err := conf.Save(dir); err != nil {
				return err
			}
		}
	}
	if r.host.isAdmin() {
		if err := r.awaitHealth(ctx); err != nil {
			return err
		}
	}
	if state, err := property(ctx, mountService.unit(), "ActiveState"); state != "activating" {
		return err
	}
	return r.await(ctx, mountService.unit(), "start")
}

func monitorAddrs(cm *objstore.Map) (addrs []string) {
	for _, info := range cm.Mons {
		addrs = append(addrs, info.Addr)
	}
	return addrs
}

// requestsChange reports whether an option other than Addr differs from the host's state.
func (m *machine) requestsChange(ctx context.Context) bool {
	opt := m.opt
	differs := func(value, table, key string) bool { return value != "" && value != m.host.settings.Get(table, key) }
	disks := opt.Replace != "" || slices.ContainsFunc(opt.Disks, func(dir string) bool { return !joined(dir) })
	mount := differs(opt.Mount, "mount", "mountpoint") || opt.Mount != "" && !enabled(ctx, mountService.unit())
	bucket := opt.Restore || opt.Bucket != "" && differs(bucketPool+"="+opt.Bucket, "ship", "pool")
	key := differs(opt.KeyFile, "mount", "key-file") || opt.Encrypt && differs("true", "mount", "encrypt")
	backup := opt.Adopt || differs(opt.Backup, "backup", "to")
	return disks || mount || bucket || key || backup
}

// followAddress handles setup on a server that has lost its address: --addr moves it, if nothing else is requested.
func (m *machine) followAddress(ctx context.Context) error {
	h, opt := m.host, m.opt
	if opt.Addr == "" || m.requestsChange(ctx) {
		return fault.Usage.Errorf("this host no longer has the address %s; run 'pillarbox host renumber %s=%s' first", h.daemonAddress(), h.joinedName(), cmp.Or(opt.Addr, "ADDRESS"))
	}
	moves, err := ParseMoves([]string{h.joinedName() + "=" + opt.Addr})
	if err != nil {
		return err
	}
	return m.renumber(ctx, moves)
}
