package site

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/crush"
	"pillarbox/objstore/fault"
)

// Layout says how OSDs store a pool.
type Layout struct {
	Size   int
	Coding objstore.Coding // zero for replicas
	Domain crush.Domain
	Class  objstore.DeviceClass
}

// Layouts holds the values of --map-pool by the name of the pool.
type Layouts map[string]Layout

// maxPieces is the limit of a pool's size.
const maxPieces = 16

// ParseLayouts parses values such as data=3, cold=4+2:hdd and meta=3:osd.
func ParseLayouts(values []string) (Layouts, error) {
	all := Layouts{}
	for _, value := range values {
		name, text, _ := strings.Cut(value, "=")
		l, err := parseLayout(text)
		if _, twice := all[name]; twice || name == "" {
			err = errors.New("each pool must be named once")
		}
		if err != nil {
			return nil, fault.Usage.Errorf("--map-pool %q: %w; examples: data=3, cold=4+2:hdd, meta=3:osd", value, err)
		}
		all[name] = l
	}
	return all, nil
}

func parseLayout(text string) (l Layout, _ error) {
	words := strings.Split(text, ":")
	count := func(s string) int { n, _ := strconv.ParseUint(s, 10, 8); return int(n) } // 0 and 255 are invalid
	k, m, coded := strings.Cut(words[0], "+")
	if l.Size = count(k) + count(m); coded {
		l.Coding = objstore.Coding{K: count(k), M: count(m)}
	}
	if l.Size < 1 || l.Size > maxPieces || coded && (l.Coding.K < 2 || l.Coding.M < 1) {
		return l, fmt.Errorf("%q is neither a number of replicas nor K+M, with at most %d in all", words[0], maxPieces)
	}
	for _, word := range words[1:] {
		switch class, err := objstore.ParseDeviceClass(word); {
		case err == nil && l.Class == objstore.NoClass:
			l.Class = class
		case crush.Domain(word).Valid() && l.Domain == "":
			l.Domain = crush.Domain(word)
		default:
			return l, fmt.Errorf("unexpected %q: give at most one failure domain (osd, host, rack) and one class (ssd, hdd)", word)
		}
	}
	if l.Domain == "" {
		l.Domain = crush.Host
	}
	return l, nil
}

// String returns the form that ParseLayouts reads.
func (l Layout) String() string {
	text := strconv.Itoa(l.Size)
	if l.Coding.K > 0 {
		text = fmt.Sprintf("%d+%d", l.Coding.K, l.Coding.M)
	}
	if l.Domain != crush.Host {
		text += ":" + string(l.Domain)
	}
	if l.Class != objstore.NoClass {
		text += ":" + string(l.Class)
	}
	return text
}

// LayoutOf returns the layout of a pool on OSDs.
func LayoutOf(p *objstore.Pool) Layout {
	l := Layout{Size: p.Size, Domain: p.Domain(), Class: p.Class}
	if p.Coding != nil {
		l.Coding = *p.Coding
	}
	return l
}

// of returns a pool with this layout, and with the default min_size.
func (l Layout) of(p objstore.Pool) objstore.Pool {
	p.Size, p.MinSize, p.Coding, p.FailureDomain, p.Class = l.Size, l.Size/2+1, nil, string(l.Domain), l.Class
	if l.Coding.K > 0 {
		p.Coding, p.MinSize = &l.Coding, l.Coding.K+1
	}
	return p
}

func (l Layout) domains(cm *objstore.Map) int { return cm.PoolDomains(new(l.of(objstore.Pool{}))) }

func (l Layout) fits(cm *objstore.Map) bool {
	return l.domains(cm) >= l.Size || cm.Mirrored(new(l.of(objstore.Pool{}))) && l.domains(cm) == 2
}

// isPlain reports whether setup gives a growing cluster this layout by itself.
func (l Layout) isPlain() bool {
	return l == Layout{Size: l.Size, Domain: l.Domain} && l.Size <= defaultSize && l.Domain != crush.Rack
}

// shrunk returns the nearest layout that a cluster can hold.
func (l Layout) shrunk(cm *objstore.Map) Layout {
	if !l.fits(cm) {
		l.Class = objstore.NoClass
	}
	if !l.fits(cm) && l.Domain == crush.Rack {
		l.Domain = crush.Host
	}
	if !l.fits(cm) && len(cm.Servers()) == 1 {
		l.Domain = crush.OSD
	}
	if !l.fits(cm) {
		l.Size, l.Coding = min(l.Size, defaultSize), objstore.Coding{}
	}
	if !l.fits(cm) {
		l.Size = max(l.domains(cm), 1)
	}
	if l.Size == 1 {
		l.Domain = crush.Host // the right one if the cluster grows
	}
	return l
}

// check refuses a name that a store does not have.
func (all Layouts) check(cm *objstore.Map) error {
	for name, l := range all {
		if p := cm.PoolNamed(name); p == nil {
			return fault.Usage.Errorf("--map-pool: the store has no pool %q", name)
		} else if p.Kind == objstore.MetaPool && l.Coding.K > 0 {
			return fault.Usage.Errorf("--map-pool %s=%v: the metadata pool must be replicated", name, l)
		}
	}
	return nil
}
