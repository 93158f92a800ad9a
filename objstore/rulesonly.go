package objstore

import (
	"bytes"
	"encoding/json"
)

// OnlyRulesDiffer reports whether an earlier map, which may be nil, has other rules for the trash,
// holds or tiering, and is otherwise the same. Such a change moves no data between OSDs.
func (m *Map) OnlyRulesDiffer(earlier *Map) bool {
	if earlier == nil {
		return false
	}
	encode := func(of, rules *Map) []byte {
		c := of.Clone()
		c.Epoch, c.Trash, c.Holds, c.Tier, c.Shortenings = 0, rules.Trash, rules.Holds, rules.Tier, rules.Shortenings
		c.TrashHistory = rules.TrashHistory
		b, _ := json.Marshal(c) // a map always encodes
		return b
	}
	now := encode(m, m)
	return bytes.Equal(now, encode(earlier, m)) && !bytes.Equal(now, encode(earlier, earlier))
}
