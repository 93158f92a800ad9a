package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"pillarbox/objstore"
)

// enabledMonitor reports that the formats of its own release are enabled.
type enabledMonitor struct {
	backend
	format  int
	enabled int
	changed bool
}

func (m *enabledMonitor) Command(_ context.Context, words []string, _ map[string]string, answer any) error {
	m.changed = m.changed || words[1] == "enable"
	return json.Unmarshal(fmt.Appendf(nil, `{"enabled": true, "monitor_format": %d}`, m.format), answer)
}

func (m *enabledMonitor) Map(context.Context) (*objstore.Map, error) {
	return &objstore.Map{DaemonFormat: m.enabled}, nil
}

func TestOlderStoreIsNotCalledUpgraded(t *testing.T) {
	const newest = objstore.MapFormat
	for _, m := range []*enabledMonitor{{enabled: newest - 1}, {format: newest - 1, enabled: newest - 1}, {enabled: newest}, {format: newest, enabled: newest}} {
		format, current := m.format, m.enabled == newest
		s := &Store{backend: m}
		if st, err := s.UpgradeStatus(t.Context()); err != nil || st.Enabled != current || (len(st.Daemons) == 0) != current {
			t.Errorf("status with format %d: %+v, %v", format, st, err)
		}
		if _, err := s.EnableUpgrade(t.Context()); errors.Is(err, errOlderStore) == current || m.changed != current {
			t.Errorf("enable with format %d: %v, sent: %t", format, err, m.changed)
		}
	}
}
