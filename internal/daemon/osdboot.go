package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/service"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
)

// joinOSD uses the token of an OSD that has not joined a cluster yet.
func joinOSD(ctx context.Context, opt OSDOptions) error {
	if member.CheckUnused(opt.Dir) != nil {
		if d := (&datadir.Dir{Path: opt.Dir}); d.Has(datadir.StoreFile) {
			return fault.Foreign.Errorf("the conversion of the single-node store in %s was interrupted; run 'pillarbox setup --disk %[1]s'", opt.Dir)
		}
		return endJoin(opt.Dir)
	}
	if opt.Token.missing() {
		return fault.Usage.Errorf("%s has not joined a cluster: pass --token with a token from 'pillarbox token create osd', or name a file that holds it with --token-file", opt.Dir)
	}
	if _, err := os.Stat(filepath.Join(opt.Dir, osdData)); !errors.Is(err, fs.ErrNotExist) {
		return fault.Foreign.Errorf("%s holds another OSD's data but no %s; start a new OSD in another directory, or run 'pillarbox rescue %[1]s' before you empty this one", opt.Dir, member.ConfFile)
	}
	token, err := opt.Token.read()
	if err != nil {
		return err
	}
	if err := checkAddr("addr", opt.Addr); err != nil {
		return err
	}
	o := objstore.OSDInfo{Host: opt.Host, Rack: opt.Rack, Weight: opt.Weight, Witness: opt.Witness}
	if o.Witness && o.Weight != 0 {
		return fault.Usage.Errorf("a witness holds no data pool and takes no --weight")
	}
	if o.Host == "" {
		if o.Host, err = os.Hostname(); err != nil {
			return err
		}
	}
	if o.Weight == 0 && !o.Witness {
		if o.Weight, err = diskWeight(opt.Dir); err != nil {
			return err
		}
	}
	if o.UUID, err = beginJoin(opt.Dir); err != nil {
		return err
	}
	err = awaitMonitors(ctx, opt.Log, func() error {
		_, err := member.Join(ctx, opt.Dir, token, o, member.Conf{Addr: opt.Addr})
		return err
	})
	if err != nil {
		return err
	}
	return endJoin(opt.Dir)
}

// beginJoin returns the directory's UUID. The monitors may have added the OSD in an interrupted join,
// and the same UUID then gets the same OSD.
func beginJoin(dir string) (uuid string, _ error) {
	path := filepath.Join(dir, member.JoiningFile)
	saved, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(saved), err
	}
	uuid = mon.NewFSID()
	return uuid, durable.Replace(path, []byte(uuid))
}

// endJoin follows the saving of the UUID in the configuration.
func endJoin(dir string) error { return os.RemoveAll(filepath.Join(dir, member.JoiningFile)) }

// awaitMonitors repeats a step until a monitor responds. After a power failure, the monitors may start later than the OSD.
func awaitMonitors(ctx context.Context, log *slog.Logger, step func() error) error {
	return (&service.Waiter{Log: log}).Retry(ctx, func() error { return service.Unreachable("", step()) })
}

// diskWeight is the default weight of an OSD: the size of its disk in TiB.
func diskWeight(dir string) (float64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("size of the disk of %s: %w", dir, err)
	}
	return max(float64(st.Blocks)*float64(st.Bsize)/(1<<40), 0.001), nil
}

// boot checks that the directory is the OSD's current one, and marks the OSD up.
func (d *osdDaemon) boot(ctx context.Context) (*objstore.Map, error) {
	continueHistory(d.self.Conf, d.opt.Restored, d.opt.Machine.bootID())
	if err := d.refuseCopy(); err != nil {
		return nil, err
	}
	wentBack := d.force.forces()
	if conf := d.self.Conf; d.opt.Restored { // let the directory pass for the newest one
		var m *objstore.Map
		err := awaitMonitors(ctx, d.opt.Log, func() (err error) {
			m, err = d.self.Mons.Map(ctx)
			return err
		})
		if err != nil {
			return nil, err
		}
		if me := m.OSD(*conf.OSD); me != nil {
			conf.Starts = max(conf.Starts, me.Starts)
		}
		wentBack = wentBack || !d.othersHaveAllChanges(ctx, m)
	}
	return d.announce(ctx, wentBack)
}

// refuseCopy detects a copy that was taken while the OSD ran, or after it was
// killed. Such a copy may lack acknowledged writes. Its key file is a different
// inode with a later birth time.
func (d *osdDaemon) refuseCopy() error {
	conf := d.self.Conf
	identity, err := directoryIdentity(d.opt.Dir)
	if err != nil {
		return err
	}
	if conf.Running != "" && conf.Running != identity && !d.opt.Restored {
		return fault.Foreign.Errorf("%s is a copy of the directory of %s, taken without a clean shutdown, and may lack acknowledged writes: start the original or, if it is lost, start this copy once with --restored", d.opt.Dir, conf.Name)
	}
	conf.Running = identity
	return nil
}

// directoryIdentity returns a text that differs between an OSD's directory and its copies.
func directoryIdentity(dir string) (string, error) {
	return datadir.FileIdentity(filepath.Join(dir, pki.KeyFile))
}

// announce reports another start of this directory. Of two copies, the monitors
// let only one start.
func (d *osdDaemon) announce(ctx context.Context, wentBack bool) (m *objstore.Map, err error) {
	conf := d.self.Conf
	if conf.Run == "" { // otherwise the last start never learned whether it was counted
		conf.Run = conf.History + "." + mon.NewFSID()
	}
	before, err := member.ReadConf(d.opt.Dir)
	if err != nil {
		return nil, err
	}
	d.info = objstore.OSDInfo{ID: *conf.OSD, UUID: conf.UUID, Addr: conf.Addr, Starts: conf.Starts + 1, Run: conf.Run, Class: d.opt.Class, WentBack: wentBack}
	if !d.opt.Restored {
		d.info.Bookmark = d.bookmark.Value()
	}
	err = awaitMonitors(ctx, d.opt.Log, func() (err error) {
		m, err = d.register(ctx)
		return err
	})
	if errors.Is(err, objstore.NotPermitted) { // the monitors have not counted the start
		err = errors.Join(err, before.Save(d.opt.Dir))
	}
	return m, err
}

// prepareBoot saves the run, so that a start that crashes after the monitors have counted it can be repeated.
func (d *osdDaemon) prepareBoot(m *objstore.Map) error {
	if id := d.info.ID; d.opt.Witness && m.OSD(id) != nil && !m.IsWitness(id) {
		return fault.Usage.Errorf("osd.%d holds data and cannot become a witness; start a witness with an empty directory", id)
	}
	return d.self.Save()
}

// register is one attempt of announce.
func (d *osdDaemon) register(ctx context.Context) (*objstore.Map, error) {
	conf := d.self.Conf
	m, err := d.self.Mons.Map(ctx)
	if err == nil {
		err = monrpc.CheckMigrated(m)
	}
	if err == nil {
		err = d.prepareBoot(m)
	}
	if err == nil && m.Epoch < conf.Epoch {
		// The monitors accept no boot until heartbeats have brought them the newer
		// map. They then mark the OSD down, and followMap boots it.
		d.opt.Log.Error("the monitors have an outdated cluster map from a backup; restart the monitor with --restored", "epoch", m.Epoch, "newest", conf.Epoch)
		return m, nil
	}
	if err == nil {
		m, err = d.self.Mons.Boot(ctx, d.info)
	}
	switch {
	case errors.Is(err, objstore.NotPermitted):
		return nil, fault.Foreign.Errorf("%s cannot be used: %w; it may have the last copy of some mail, so run 'pillarbox rescue %[1]s' before you empty it; "+
			"then replace the OSD using an empty directory and a new token", d.opt.Dir, err)
	case err != nil:
		return nil, err
	}
	conf.Starts, conf.Run = d.info.Starts, ""
	return m, d.self.Save()
}
