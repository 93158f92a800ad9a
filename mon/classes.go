package mon

import (
	"context"
	"fmt"
	"strings"

	"pillarbox/objstore"
)

// poolClass parses the device class of a pool.
func poolClass(s string) (objstore.DeviceClass, error) {
	if s == "" || s == "any" {
		return objstore.NoClass, nil
	}
	class, err := objstore.ParseDeviceClass(s)
	if err != nil {
		return class, fmt.Errorf("device class %q: must be ssd, hdd or any: %w", s, objstore.Invalid)
	}
	return class, nil
}

// checkClassDomains refuses a pool whose class has fewer failure domains than its size.
func checkClassDomains(cm *objstore.Map, p *objstore.Pool) error {
	if have := cm.PoolDomains(p); p.Class != objstore.NoClass && p.Outside == nil && have < p.Size {
		return fmt.Errorf("pool %q needs %d failure domains (%s) and would have %d; give more OSDs that class, or use --force: %w",
			p.Name, p.Size, p.DomainName(), have, objstore.NotPermitted)
	}
	return nil
}

func setPoolClass(cm *objstore.Map, p *objstore.Pool, value string, forced bool) error {
	class, err := poolClass(value)
	if err != nil || class == p.Class {
		return err
	}
	p.Class, p.Upmaps = class, nil // the upmaps balanced the previous placement
	if forced {
		return nil
	}
	return checkClassDomains(cm, p)
}

// cmdSetClass: osd crush set-device-class CLASS OSD...
func (m *Monitor) cmdSetClass(ctx context.Context, args []string, options map[string]string) (any, error) {
	class, err := objstore.ParseDeviceClass(args[0])
	if err != nil {
		return nil, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	// The class of an OSD needs no new map format, but an older monitor would drop
	// it when it next writes the map.
	if !cm.Allows(objstore.FeatureDeviceClasses) {
		older, err := m.monsWithout(ctx, featureMapFormat(objstore.FeatureDeviceClasses.Format()))
		if err != nil {
			return nil, err
		}
		if len(older) > 0 {
			return nil, fmt.Errorf("these monitors are not known to support device classes: %s; upgrade, start or remove them: %w", strings.Join(older, ", "), objstore.NotPermitted)
		}
	}
	return m.classifyOSDs(ctx, class, args[1:], options)
}

// cmdRemoveClass: osd crush rm-device-class OSD...
func (m *Monitor) cmdRemoveClass(ctx context.Context, args []string, options map[string]string) (any, error) {
	return m.classifyOSDs(ctx, objstore.NoClass, args, options)
}

func (m *Monitor) classifyOSDs(ctx context.Context, class objstore.DeviceClass, osds []string, options map[string]string) (any, error) {
	return m.change(ctx, options, func(cm *objstore.Map) error {
		was := cm.Clone()
		for _, arg := range osds {
			o, err := findOSD(cm, arg)
			if err != nil {
				return err
			}
			o.Class = class
		}
		for i := range cm.Pools {
			if p := &cm.Pools[i]; options[force] != "true" && cm.PoolDomains(p) < was.PoolDomains(p) {
				if err := checkClassDomains(cm, p); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
