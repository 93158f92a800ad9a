package harness

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Servers is a cluster in which each machine is a host of a Network, and runs its own
// monitor, OSD and mount.
type Servers struct {
	Net   *Network
	Admin string // the admin's credentials
	Dir   string // has a subdirectory for each machine

	Program string // runs all daemons and commands; the current build by default

	t       testing.TB
	daemons map[string][]*Process // by machine, in the order of their start
}

// NewServers prepares a cluster in dir, which must outlive the test's cleanups.
func NewServers(t testing.TB, dir string) *Servers {
	s := &Servers{Net: NewNetwork(t), Admin: filepath.Join(dir, "admin"), Dir: dir, Program: Binary(t), t: t, daemons: map[string][]*Process{}}
	t.Cleanup(s.showLogs)
	return s
}

// Path returns a file of a machine.
func (s *Servers) Path(machine, name string) string { return filepath.Join(s.Dir, machine, name) }

// mkdir creates a directory that mail users can pass.
func (s *Servers) mkdir(dir string) {
	s.t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		s.t.Fatal(err)
	}
}

func (s *Servers) command(machine string, args ...string) *exec.Cmd {
	cmd := s.Net.Host(machine).Command(append([]string{s.Program}, args...)...)
	cmd.Env = append(os.Environ(), "PILLARBOX_CONF="+s.Admin)
	return cmd
}

// Try runs a pillarbox command on a machine, and returns its standard output. An error
// includes its standard error.
func (s *Servers) Try(machine string, args ...string) (string, error) {
	out, err := s.command(machine, args...).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = errors.Join(err, errors.New(string(exit.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}

// Run is Try for a command that must succeed.
func (s *Servers) Run(machine string, args ...string) string {
	s.t.Helper()
	out, err := s.Try(machine, args...)
	if err != nil {
		s.t.Fatalf("on %s, pillarbox %s: %v\n%s", machine, strings.Join(args, " "), err, out)
	}
	return out
}

// Start runs a daemon on a machine until the test ends.
func (s *Servers) Start(machine string, args ...string) *Process {
	s.t.Helper()
	s.mkdir(s.Path(machine, ""))
	p := Spawn(s.t, s.command(machine, args...), s.Path(machine, args[0]+".log"))
	s.daemons[machine] = append(s.daemons[machine], p)
	s.t.Cleanup(func() {
		if !p.Exited() {
			p.Kill()
		}
	})
	return p
}

// Found creates the cluster on a machine, and starts its monitor.
func (s *Servers) Found(machine string, flags ...string) {
	s.t.Helper()
	s.mkdir(s.Path(machine, ""))
	dir := s.Path(machine, "mon")
	s.Run(machine, append([]string{"init", "--data", dir, "--addr", s.Net.Addr(machine), "--peer-addr", s.Net.Addr(machine), "--conf", s.Admin}, flags...)...)
	s.Start(machine, "mon", "--data", dir).Await("the first monitor", func() bool { return len(s.Status(machine).Mons) > 0 })
}

// AddMonitor joins a machine's monitor.
func (s *Servers) AddMonitor(machine string) {
	s.t.Helper()
	name := "mon." + machine
	token := s.Run(machine, "token", "create", "mon", name)
	p := s.Start(machine, "mon", "--data", s.Path(machine, "mon"), "--addr", s.Net.Addr(machine), "--peer-addr", s.Net.Addr(machine), "--token", token)
	p.Await(name+" joins", func() bool { return strings.Contains(p.Log(), "in the quorum") })
}

// AddOSD joins an OSD of a machine.
func (s *Servers) AddOSD(machine string, flags ...string) {
	s.t.Helper()
	addr, token := s.Net.Addr(machine), s.Run(machine, "token", "create", "osd")
	args := []string{"osd", "--data", s.Path(machine, "osd"), "--addr", addr, "--host", machine, "--token", token}
	s.Start(machine, append(args, flags...)...).Await("the OSD of "+machine+" joins", func() bool {
		return slices.ContainsFunc(s.Status(machine).OSDs, func(o OSDStatus) bool { return o.Addr == addr && o.Up })
	})
}

// Mount mounts the store on a machine, and returns the mount point.
func (s *Servers) Mount(machine string, flags ...string) string {
	s.t.Helper()
	conf, point := s.Path(machine, "client"), s.Path(machine, "mail")
	s.mkdir(point)
	s.Run(machine, "join", "--conf", conf, s.Run(machine, "token", "create", "client", "client."+machine))
	s.t.Cleanup(func() {
		for _, p := range s.daemons[machine] { // also those that Restart has started
			if slices.Contains(p.Cmd.Args, point) && !p.Exited() {
				p.Kill()
			}
		}
		_ = unix.Unmount(point, unix.MNT_DETACH) // the mount's helper may have done it
	})
	s.Start(machine, slices.Concat([]string{"up", "--conf", conf}, flags, []string{point})...).Await("the mount on "+machine, func() bool { return Mounted(point) })
	return point
}

// Status is part of the output of 'pillarbox status'. Package mon's tests import this package.
type Status struct {
	Health string
	Checks []HealthCheck
	Mons   []struct{ Name string }
	OSDs   []OSDStatus
}

// HealthCheck is part of Status.
type HealthCheck struct {
	Code   string
	Detail []string
}

// OSDStatus is part of Status.
type OSDStatus struct {
	Addr        string
	Up, Witness bool
	Report      struct{ Groups int }
}

// Status returns the zero value if the machine reaches no quorum.
func (s *Servers) Status(machine string) (st Status) {
	if out, err := s.Try(machine, "status", "--format", "json"); err != nil || json.Unmarshal([]byte(out), &st) != nil {
		return Status{}
	}
	return st
}

// AwaitHealth waits until a machine sees all of these health codes, or HEALTH_OK without any.
func (s *Servers) AwaitHealth(machine string, codes ...string) {
	s.t.Helper()
	for expired := range Poll() {
		st := s.Status(machine)
		missing := slices.ContainsFunc(codes, func(code string) bool {
			return !slices.ContainsFunc(st.Checks, func(c HealthCheck) bool { return c.Code == code })
		})
		if !missing && (len(codes) > 0 || st.Health == "HEALTH_OK") {
			return
		}
		if expired {
			s.t.Fatalf("health on %s has not become %q: %s %+v", machine, codes, st.Health, st.Checks)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// PowerOff kills the daemons of a machine, whose address then stays silent.
func (s *Servers) PowerOff(machine string) {
	s.t.Helper()
	s.Net.Part(machine)
	for _, p := range s.daemons[machine] {
		p.Kill()
	}
}

// Kill ends one daemon of a machine, such as "osd", and returns its arguments for Start.
func (s *Servers) Kill(machine, command string) []string {
	return s.end(machine, command, (*Process).Kill)
}

// Stop shuts daemons of a machine down, one after the other.
func (s *Servers) Stop(machine string, commands ...string) (restart func()) {
	var stopped [][]string
	for _, command := range commands {
		stopped = append(stopped, s.end(machine, command, func(p *Process) {
			if err := p.Stop(); err != nil {
				s.t.Errorf("stopping %s on %s: %v", command, machine, err)
			}
		}))
	}
	return func() {
		for _, args := range slices.Backward(stopped) {
			s.Start(machine, args...)
		}
	}
}

func (s *Servers) end(machine, command string, how func(*Process)) []string {
	i := slices.IndexFunc(s.daemons[machine], func(p *Process) bool { return slices.Contains(p.Cmd.Args, command) })
	p := s.daemons[machine][i]
	how(p)
	s.daemons[machine] = slices.Delete(s.daemons[machine], i, i+1)
	return p.Cmd.Args[slices.Index(p.Cmd.Args, command):]
}

// Restart heals the network, and starts the daemons of a machine after PowerOff.
func (s *Servers) Restart(machine string) {
	s.t.Helper()
	s.Net.Heal()
	old := s.daemons[machine]
	s.daemons[machine] = nil
	for _, p := range old {
		s.Start(machine, p.Cmd.Args[slices.Index(p.Cmd.Args, s.Program)+1:]...)
	}
}

// Freeze stops the daemons of a machine until thaw is called.
func (s *Servers) Freeze(machine string) (thaw func()) {
	s.t.Helper()
	var pids []int
	for _, p := range s.daemons[machine] {
		pids = append(pids, p.Pid(), p.WorkerPid())
	}
	signal := func(sig unix.Signal) {
		for _, pid := range pids {
			if err := unix.Kill(pid, sig); err != nil {
				s.t.Errorf("%v for process %d: %v", sig, pid, err)
			}
		}
	}
	signal(unix.SIGSTOP)
	return func() { signal(unix.SIGCONT) }
}

func (s *Servers) showLogs() {
	logs, _ := filepath.Glob(s.Path("*", "*.log")) // the pattern is valid
	for _, name := range logs {
		if text, err := os.ReadFile(name); s.t.Failed() && err == nil {
			text = regexp.MustCompile(`(?m)^.*msg="etcd: .*\n`).ReplaceAll(text, nil) // hundreds of lines per fault
			s.t.Logf("%s ends:\n%s", name, text[max(0, len(text)-6000):])
		}
	}
}
