package monapi

import (
	"strconv"
	"strings"

	"pillarbox/objstore"
)

// Commands for the whole cluster.
var (
	GetStatus         = declareBare[*Status](Spec{Name: "status", Access: AnyClient})
	Map               = declareBare[*objstore.Map](Spec{Name: "map", Access: AdminQuery})
	SetFlag           = declare[Flag, Changed](Spec{Name: "set"})
	UnsetFlag         = declare[Flag, Changed](Spec{Name: "unset"})
	MonRemove         = declare[Target, Changed](Spec{Name: "mon rm"})
	GetBalancerStatus = declareBare[*BalancerStatus](Spec{Name: "balancer status", Access: AdminQuery})
	BalancerOn        = declareBare[*BalancerStatus](Spec{Name: "balancer on"})
	BalancerOff       = declareBare[*BalancerStatus](Spec{Name: "balancer off"})
	CompressionOn     = declareBare[Changed](Spec{Name: "compression on"})
	CompressionOff    = declareBare[Changed](Spec{Name: "compression off"})
	UpgradeStatus     = declareBare[Upgrade](Spec{Name: "upgrade status", Access: AdminQuery})
	UpgradeEnable     = declareBare[Changed](Spec{Name: "upgrade enable"})
	HashedHomesEnable = declare[Switch, Changed](Spec{Name: "hashed-homes enable"})
)

// Commands for OSDs.
var (
	OSDIn                = declare[OSDs, Changed](Spec{Name: "osd in"})
	OSDOut               = declare[OSDs, Changed](Spec{Name: "osd out"})
	OSDDown              = declare[OSDs, Changed](Spec{Name: "osd down"})
	OSDRemove            = declare[OneOSD, Changed](Spec{Name: "osd rm"})
	OSDReweight          = declare[Reweight, Changed](Spec{Name: "osd reweight"})
	OSDSetWeight         = declare[Weight, Changed](Spec{Name: "osd crush reweight"})
	OSDMove              = declare[Move, Changed](Spec{Name: "osd crush move"})
	OSDSetClass          = declare[Class, Changed](Spec{Name: "osd crush set-device-class"})
	OSDRemoveClass       = declare[OSDs, Changed](Spec{Name: "osd crush rm-device-class"})
	SetNearFullRatio     = declare[Ratio, Changed](Spec{Name: "osd set-nearfull-ratio"})
	SetBackfillFullRatio = declare[Ratio, Changed](Spec{Name: "osd set-backfillfull-ratio"})
	SetBackgroundRatio   = declare[Share, Changed](Spec{Name: "osd set-background-ratio"})
	SetFullRatio         = declare[Ratio, Changed](Spec{Name: "osd set-full-ratio"})
)

// Upgrade says whether a store uses this release's formats, and which programs may be older.
type Upgrade struct {
	Enabled bool     `json:"enabled"`
	Daemons []string `json:"daemons_behind"`
	Clients []string `json:"clients_behind"`

	Format int `json:"monitor_format,omitempty"` // the newest map format of the responding monitor

	// Monitors has the versions of the running monitors, by name. It is nil only from a monitor that is too old.
	Monitors map[string]string `json:"monitor_versions,omitzero"`
}

// None is an empty request or response.
type None = struct{}

// declareBare declares a command without parameters.
func declareBare[Res any](s Spec) Command[None, Res] {
	return Command[None, Res]{Spec: s, params: func(*None) []param { return nil }}
}

// Switch is a change without arguments. In every request, Force accepts a change that may
// lose data or make mail unavailable.
type Switch struct{ Force bool }

func (r *Switch) params() []param { return []param{force(&r.Force)} }

// Target names the monitor, pool or certificate holder that a command removes.
type Target struct {
	Name  string
	Force bool
}

func (r *Target) params() []param { return []param{arg(&r.Name, text), force(&r.Force)} }

// Flag names a cluster flag, such as objstore.FlagNoOut.
type Flag struct {
	Name  string
	Force bool
}

func (r *Flag) params() []param { return []param{arg(&r.Name, text), force(&r.Force)} }

// OSD names an OSD as "osd.3" or "3". The audit log keeps the spelling.
type OSD string

// ID returns the OSD's number.
func (o OSD) ID() (int, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(string(o), "osd."), 10, 31)
	if err != nil {
		return 0, invalid("%q is not an OSD ID; see 'pillarbox osd tree'", o)
	}
	return int(id), nil
}

var osd = textOf[OSD]()

// OneOSD names one OSD.
type OneOSD struct {
	OSD   OSD
	Force bool
}

func (r *OneOSD) params() []param { return []param{arg(&r.OSD, osd), force(&r.Force)} }

// OSDs names one or more OSDs.
type OSDs struct {
	OSDs  []OSD
	Force bool
}

func (r *OSDs) params() []param { return []param{list(&r.OSDs, osd), force(&r.Force)} }

// Reweight scales an OSD's share of the data. A factor of 0 marks the OSD out.
type Reweight struct {
	OSD    OSD
	Factor float64
	Force  bool
}

func (r *Reweight) params() []param {
	return []param{arg(&r.OSD, osd), arg(&r.Factor, number(0, 1)), force(&r.Force)}
}

// MaxWeight is the greatest weight of an OSD.
const MaxWeight = 1 << 20

// Weight sets an OSD's weight.
type Weight struct {
	OSD    OSD
	Weight float64
	Force  bool
}

func (r *Weight) params() []param {
	return []param{arg(&r.OSD, osd), arg(&r.Weight, number(0, MaxWeight)), force(&r.Force)}
}

// Level is a level of the CRUSH hierarchy.
type Level string

// The levels. The only root is "default".
const (
	Host Level = "host"
	Rack Level = "rack"
	Root Level = "root"
)

// Location is a bucket of the CRUSH hierarchy. An empty rack name means no rack.
type Location struct {
	Level Level
	Name  string
}

// CheckPlace refuses host and rack names that would garble output.
func CheckPlace(name string) error {
	if len(name) > 255 || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return invalid("host or rack %q: must be at most 255 bytes without spaces", name)
	}
	return nil
}

var location = codec[Location]{
	func(l Location) string { return string(l.Level) + "=" + l.Name },
	func(s string) (Location, error) {
		level, name, ok := strings.Cut(s, "=")
		l := Location{Level(level), name}
		known := l.Level == Host && name != "" || l.Level == Rack || l == Location{Root, "default"}
		if !ok || !known || CheckPlace(name) != nil {
			return l, invalid("%q: must be host=NAME or rack=NAME", s)
		}
		return l, nil
	},
}

// Move changes an OSD's host or rack.
type Move struct {
	OSD   OSD
	To    []Location
	Force bool
}

func (r *Move) params() []param {
	return []param{arg(&r.OSD, osd), list(&r.To, location), force(&r.Force)}
}

// Class sets the device class of OSDs.
type Class struct {
	Class objstore.DeviceClass
	OSDs  []OSD
	Force bool
}

func (r *Class) params() []param {
	class := textOf[objstore.DeviceClass]()
	class.parse = objstore.ParseDeviceClass
	return []param{arg(&r.Class, class), list(&r.OSDs, osd), force(&r.Force)}
}

// Ratio sets a threshold of disk usage.
type Ratio struct {
	Ratio float64
	Force bool
}

func (r *Ratio) params() []param { return []param{arg(&r.Ratio, number(0.01, 1)), force(&r.Force)} }

// Share sets the background ratio.
type Share struct{ Ratio float64 }

func (s *Share) params() []param {
	return []param{arg(&s.Ratio, number(objstore.MinBackgroundRatio, 1))}
}

// Changed answers a command that changes the map.
type Changed struct {
	Epoch uint64 `json:"epoch"`          // of the map with the change
	Note  string `json:"note,omitempty"` // what an admin should know
}
