package mon

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Changed answers a command that changes the map.
type Changed struct {
	Epoch uint64 `json:"epoch"`          // of the map with the change
	Note  string `json:"note,omitempty"` // what an admin should know
}

// Command carries out an admin's command: words as typed, options by name. The
// answer is encoded as JSON for the admin's program. Doing a command again
// changes nothing. Invalid: no such command, or not so. NotPermitted: it could
// lose data, and option force is not set.
func (m *Monitor) Command(ctx context.Context, words []string, options map[string]string) (answer any, err error) {
	c, audit := findCommand(commands, words), true
	if c == nil {
		c, audit = findCommand(unaudited, words), false
	}
	if c == nil {
		return nil, fmt.Errorf("no command %q: %w", strings.Join(words, " "), objstore.Invalid)
	}
	args := words[len(c.words):]
	if len(args) < c.min || c.max >= 0 && len(args) > c.max {
		return nil, fmt.Errorf("%s: %d arguments: %w", strings.Join(c.words, " "), len(args), objstore.Invalid)
	}
	if !audit {
		return c.do(m, ctx, args, options)
	}
	err = m.audited(ctx, auditedText(words, options), func() (err error) {
		answer, err = c.do(m, ctx, args, options)
		return err
	})
	return answer, err
}

// findCommand returns the command that words begin with, or nil.
func findCommand(table []command, words []string) *command {
	for i, c := range table {
		if n := len(c.words); len(words) >= n && slices.Equal(words[:n], c.words) {
			return &table[i]
		}
	}
	return nil
}

// S3KeysCommand is what a gateway, which is a client, may ask for.
var S3KeysCommand = []string{"s3", "keys"}

type command struct {
	words    []string
	min, max int // arguments
	do       func(m *Monitor, ctx context.Context, args []string, options map[string]string) (any, error)
}

// typed adapts a command whose response has a type.
func typed[T any](do func(*Monitor, context.Context, []string, map[string]string) (T, error)) func(*Monitor, context.Context, []string, map[string]string) (any, error) {
	return func(m *Monitor, ctx context.Context, args []string, options map[string]string) (any, error) {
		return do(m, ctx, args, options)
	}
}

// unaudited are the commands that only read, or that programs send by themselves.
var unaudited = []command{
	{[]string{"status"}, 0, 0, (*Monitor).cmdStatus},
	{[]string{"map"}, 0, 0, func(m *Monitor, ctx context.Context, _ []string, _ map[string]string) (any, error) { return m.Map(ctx) }},
	{[]string{"osd", "ok-to-stop"}, 1, -1, (*Monitor).cmdOKToStop},
	{[]string{"balancer", "status"}, 0, 0, (*Monitor).cmdBalancerStatus},
	{s3ListCommand, 0, 0, (*Monitor).cmdS3UserList},
	{s3BindWords, 3, 3, (*Monitor).cmdS3Bind},
	{S3KeysCommand, 0, 0, (*Monitor).cmdS3Keys},
	{[]string{"auth", "ls"}, 0, 0, typed((*Monitor).cmdAuthList)},
	{[]string{"token", "ls"}, 0, 0, typed((*Monitor).cmdTokenList)},
	{[]string{"client", "ls"}, 0, 0, typed((*Monitor).cmdClientList)},
	{auditListWords, 0, 1, typed((*Monitor).cmdAuditList)},
	{auditAddWords, 2, 2, typed((*Monitor).cmdAuditAdd)},
	{backupStatusWords, 0, 0, typed((*Monitor).cmdBackupStatus)},
	{backupReportWords, 3, 3, typed((*Monitor).cmdBackupReport)},
	{coverageReportWords, 1, 1, typed((*Monitor).cmdCoverageReport)}, // before its prefix
	{shipReportWords, 1, 1, typed((*Monitor).cmdShipReport)},
}

var commands = []command{
	{[]string{"auth", "revoke"}, 1, 1, typed((*Monitor).cmdAuthRevoke)},
	{[]string{"token", "rm"}, 1, 1, typed((*Monitor).cmdTokenRemove)},
	{[]string{"token", "create"}, 1, 2, (*Monitor).cmdToken},
	{[]string{"osd", "in"}, 1, -1, onOSDs(func(o *objstore.OSDInfo) { o.In, o.AutoOut = true, false })},
	{[]string{"osd", "out"}, 1, -1, onOSDs(func(o *objstore.OSDInfo) { o.In, o.AutoOut = false, false })},
	{[]string{"osd", "down"}, 1, -1, (*Monitor).cmdOSDDown},
	{[]string{"osd", "reweight"}, 2, 2, (*Monitor).cmdReweight},
	{[]string{"osd", "crush", "reweight"}, 2, 2, (*Monitor).cmdCrushReweight},
	{[]string{"osd", "crush", "move"}, 2, -1, (*Monitor).cmdMove},
	{[]string{"osd", "crush", "set-device-class"}, 2, -1, (*Monitor).cmdSetClass},
	{[]string{"osd", "crush", "rm-device-class"}, 1, -1, (*Monitor).cmdRemoveClass},
	{[]string{"osd", "set-nearfull-ratio"}, 1, 1, ratio(func(r *objstore.Ratios) *float64 { return &r.NearFull })},
	{[]string{"osd", "set-backfillfull-ratio"}, 1, 1, ratio(func(r *objstore.Ratios) *float64 { return &r.BackfillFull })},
	{[]string{"osd", "set-full-ratio"}, 1, 1, ratio(func(r *objstore.Ratios) *float64 { return &r.Full })},
	{[]string{"osd", "rm"}, 1, 1, (*Monitor).cmdRemove},
	{[]string{"mon", "rm"}, 1, 1, (*Monitor).cmdMonRemove},
	{[]string{"set"}, 1, 1, flag(true)},
	{[]string{"unset"}, 1, 1, flag(false)},
	{[]string{"balancer", "on"}, 0, 0, switchBalancer(true)},
	{[]string{"balancer", "off"}, 0, 0, switchBalancer(false)},
	{[]string{"compression", "on"}, 0, 0, func(m *Monitor, ctx context.Context, _ []string, options map[string]string) (any, error) {
		return m.change(ctx, options, setCompression(objstore.CompressionOn))
	}},
	{[]string{"compression", "off"}, 0, 0, func(m *Monitor, ctx context.Context, _ []string, options map[string]string) (any, error) {
		return m.change(ctx, options, setCompression(objstore.CompressionOff))
	}},
	{[]string{"pool", "create"}, 1, 1, (*Monitor).cmdPoolCreate},
	{[]string{"pool", "rm"}, 1, 1, (*Monitor).cmdPoolRemove},
	{[]string{"pool", "set"}, 3, 3, (*Monitor).cmdPoolSet},
	{[]string{"pool", "rule", "set"}, 3, 3, (*Monitor).cmdRuleSet},
	{[]string{"pool", "rule", "rm"}, 1, 2, (*Monitor).cmdRuleRemove},
	{[]string{"trash", "set"}, 3, 3, (*Monitor).cmdTrashSet},
	{[]string{"trash", "unset"}, 1, 1, (*Monitor).cmdTrashUnset},
	{[]string{"tier", "set"}, 3, 4, (*Monitor).cmdTierSet},
	{[]string{"tier", "unset"}, 1, 1, (*Monitor).cmdTierUnset},
	{[]string{"backup", "max-age"}, 1, 1, typed((*Monitor).cmdBackupMaxAge)},
	{EnableQuotasCommand, 0, 0, (*Monitor).cmdEnableQuotas},
	{[]string{"s3", "user", "create"}, 1, 1, (*Monitor).cmdS3UserCreate},
	{[]string{"s3", "user", "rm"}, 1, 1, (*Monitor).cmdS3UserRemove},
	{[]string{"s3", "user", "suspend"}, 1, 1, suspendS3User(true)},
	{[]string{"s3", "user", "enable"}, 1, 1, suspendS3User(false)},
	{[]string{"s3", "key", "create"}, 1, 1, (*Monitor).cmdS3KeyCreate},
	{[]string{"s3", "key", "rm"}, 1, 1, (*Monitor).cmdS3KeyRemove},
	{[]string{"s3", "quota", "set"}, 2, 2, (*Monitor).cmdS3Quota},
	{[]string{"s3", "grant"}, 3, 3, (*Monitor).cmdS3Grant},
}

// osdArg reads osd.3 or 3.
func osdArg(s string) (int, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(s, "osd."), 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%q is not an OSD ID; see 'pillarbox osd tree': %w", s, objstore.Invalid)
	}
	return int(id), nil
}

func findOSD(cm *objstore.Map, arg string) (*objstore.OSDInfo, error) {
	id, err := osdArg(arg)
	if err != nil {
		return nil, err
	}
	o := cm.OSD(id)
	if o == nil {
		return nil, fmt.Errorf("osd.%d: %w", id, objstore.NotFound)
	}
	return o, nil
}

// change updates the map and answers with its epoch. What would have writes stand
// still needs option force.
func (m *Monitor) change(ctx context.Context, options map[string]string, fn func(*objstore.Map) error) (any, error) {
	done, err := m.changeMap(ctx, options, fn)
	if err != nil {
		return nil, err
	}
	return done, nil
}

func (m *Monitor) changeMap(ctx context.Context, options map[string]string, fn func(*objstore.Map) error) (Changed, error) {
	same := false
	cm, err := m.update(ctx, options[force] == "true", func(cm *objstore.Map) error {
		was := cm.Clone()
		if err := fn(cm); err != nil {
			return err
		}
		same = reflect.DeepEqual(was, cm)
		if options[force] == "true" {
			return nil
		}
		return stopsWrites(was, cm)
	})
	if err != nil {
		return Changed{}, err
	}
	done := Changed{Epoch: cm.Epoch}
	if same {
		done.Note = "nothing changed"
	}
	return done, nil
}

// force is the option with which a command is carried out although it does harm.
const force = "force"

// stopsWrites refuses a change after which a pool's writes find fewer failure domains than
// they must reach, unless they did so before.
func stopsWrites(was, cm *objstore.Map) error {
	for i := range cm.Pools {
		p := &cm.Pools[i]
		before := was.Pool(p.ID)
		if before == nil || p.Outside != nil || was.PoolDomains(before) < before.MinSize {
			continue
		}
		if left := cm.PoolDomains(p); left < p.MinSize {
			return fmt.Errorf("pool %q would have %d failure domains (%s) to write to and needs %d: its mail would become unavailable; use --force to override: %w",
				p.Name, left, p.DomainName(), p.MinSize, objstore.NotPermitted)
		}
	}
	return nil
}

func onOSDs(fn func(*objstore.OSDInfo)) func(*Monitor, context.Context, []string, map[string]string) (any, error) {
	return func(m *Monitor, ctx context.Context, args []string, options map[string]string) (any, error) {
		return m.change(ctx, options, func(cm *objstore.Map) error {
			for _, arg := range args {
				o, err := findOSD(cm, arg)
				if err != nil {
					return err
				}
				fn(o)
			}
			return nil
		})
	}
}

func (m *Monitor) cmdOSDDown(ctx context.Context, args []string, options map[string]string) (any, error) {
	return onOSDs(func(o *objstore.OSDInfo) { markDown(o, m.now()) })(m, ctx, args, options)
}

func markDown(o *objstore.OSDInfo, now time.Time) {
	if o.Up {
		o.Up, o.DownAt = false, now.Unix()
	}
}

func number(s string, low, high float64) (float64, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || !(f >= low && f <= high) {
		return 0, fmt.Errorf("%q: must be a number from %g to %g: %w", s, low, high, objstore.Invalid)
	}
	return f, nil
}

func (m *Monitor) cmdReweight(ctx context.Context, args []string, options map[string]string) (any, error) {
	w, err := number(args[1], 0, 1)
	if err != nil {
		return nil, err
	}
	return m.change(ctx, options, func(cm *objstore.Map) error {
		o, err := findOSD(cm, args[0])
		if err != nil {
			return err
		}
		if w == 0 {
			o.In = false
			return nil
		}
		o.Reweight, o.In = w, true
		return nil
	})
}

// ratio sets one of the ratios of full disks.
func ratio(of func(*objstore.Ratios) *float64) func(*Monitor, context.Context, []string, map[string]string) (any, error) {
	return func(m *Monitor, ctx context.Context, args []string, options map[string]string) (any, error) {
		n, err := number(args[0], 0.01, 1)
		if err != nil {
			return nil, err
		}
		return m.change(ctx, options, func(cm *objstore.Map) error {
			*of(&cm.Ratios) = n
			return nil
		})
	}
}

const maxWeight = 1 << 20

func (m *Monitor) cmdCrushReweight(ctx context.Context, args []string, options map[string]string) (any, error) {
	w, err := number(args[1], 0, maxWeight)
	if err != nil {
		return nil, err
	}
	return m.change(ctx, options, func(cm *objstore.Map) error {
		o, err := findOSD(cm, args[0])
		if err == nil {
			o.Weight = w
		}
		return err
	})
}

// cmdMove: osd crush move osd.3 host=h2 rack=r1
func (m *Monitor) cmdMove(ctx context.Context, args []string, options map[string]string) (any, error) {
	return m.change(ctx, options, func(cm *objstore.Map) error {
		o, err := findOSD(cm, args[0])
		if err != nil {
			return err
		}
		for _, arg := range args[1:] {
			key, value, ok := strings.Cut(arg, "=")
			switch {
			case !ok || checkPlace(value) != nil || key == "host" && value == "":
				return fmt.Errorf("%q: must be host=NAME or rack=NAME: %w", arg, objstore.Invalid)
			case key == "host":
				o.Host = value
			case key == "rack":
				o.Rack = value
			case key == "root" && value == "default":
			default:
				return fmt.Errorf("%q: must be host=NAME or rack=NAME: %w", arg, objstore.Invalid)
			}
		}
		return nil
	})
}

// checkPlace refuses names of hosts and racks that would garble what is printed.
func checkPlace(name string) error {
	if len(name) > 255 || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return fmt.Errorf("host or rack %q: must be at most 255 bytes without spaces: %w", name, objstore.Invalid)
	}
	return nil
}

func (m *Monitor) cmdRemove(ctx context.Context, args []string, options map[string]string) (any, error) {
	reports, err := m.reports(ctx)
	if err != nil {
		return nil, err
	}
	id, err := osdArg(args[0])
	if err != nil {
		return nil, err
	}
	return m.removeDaemon(ctx, "osd."+strconv.Itoa(id), options, func(cm *objstore.Map) (bool, error) {
		o := cm.OSD(id)
		switch {
		case o == nil:
			return false, nil
		case o.Up:
			return false, fmt.Errorf("osd.%d is up; stop it first: %w", id, objstore.NotPermitted)
		case o.In && options[force] != "true":
			return false, fmt.Errorf("osd.%d is in: run 'pillarbox osd out' and wait for recovery, or use --force: %w", id, objstore.NotPermitted)
		case options[force] != "true":
			if err := recovered(cm, reports); err != nil {
				return false, fmt.Errorf("osd.%d may have the last copy of some data and cannot rejoin after removal: %w; wait until 'pillarbox health' shows recovery is complete, or use --force", id, err)
			}
		}
		cm.OSDs = slices.DeleteFunc(cm.OSDs, func(o objstore.OSDInfo) bool { return o.ID == id })
		return true, nil
	})
}

// recovered is nil when the OSDs that are in have all that belongs on them.
func recovered(cm *objstore.Map, reports map[int]Report) error {
	led := 0
	for _, o := range cm.OSDs {
		if !o.In {
			continue
		}
		r, there := reports[o.ID]
		switch {
		case !there || r.Epoch < cm.Epoch:
			return fmt.Errorf("osd.%d has not reported its recovery state yet: %w", o.ID, objstore.NotPermitted)
		case r.Unchecked || r.Missing > 0 || r.Degraded > 0 || r.Receiving > 0:
			return fmt.Errorf("osd.%d is still recovering data: %w", o.ID, objstore.NotPermitted)
		}
		led += r.Leads
	}
	if led < cm.Meta().PGs {
		return fmt.Errorf("%d placement groups have no leader: %w", cm.Meta().PGs-led, objstore.NotPermitted)
	}
	return nil
}

func flag(on bool) func(*Monitor, context.Context, []string, map[string]string) (any, error) {
	return func(m *Monitor, ctx context.Context, args []string, options map[string]string) (any, error) {
		known := []string{objstore.FlagNoOut, objstore.FlagNoDown, objstore.FlagNoScrub, objstore.FlagNoRecover, objstore.FlagNoRebalance, objstore.FlagShipped}
		if !slices.Contains(known, args[0]) {
			return nil, fmt.Errorf("flag %q: must be one of %s: %w", args[0], strings.Join(known, ", "), objstore.Invalid)
		}
		return m.change(ctx, options, func(cm *objstore.Map) error {
			cm.Flags = slices.DeleteFunc(cm.Flags, func(f string) bool { return f == args[0] })
			if on {
				cm.Flags = append(cm.Flags, args[0])
			}
			return nil
		})
	}
}

// cmdToken: token create ROLE [NAME]
func (m *Monitor) cmdToken(ctx context.Context, args []string, options map[string]string) (any, error) {
	ttl := time.Hour
	if s := options["ttl"]; s != "" {
		d, err := time.ParseDuration(s)
		if err != nil || d <= 0 || d > 30*24*time.Hour {
			return nil, fmt.Errorf("ttl %q: must be a duration of up to 720h: %w", s, objstore.Invalid)
		}
		ttl = d
	}
	name := ""
	if len(args) > 1 {
		name = args[1]
	}
	t, err := m.NewToken(ctx, pki.Role(args[0]), name, ttl)
	if err != nil {
		return nil, err
	}
	return map[string]string{"token": t.String(), "id": t.Hash()[:tokenIDLength], "expires": m.now().Add(ttl).UTC().Format(time.RFC3339)}, nil
}
