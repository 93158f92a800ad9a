package objstore

import "fmt"

// A rename between accounts fails with CrossVolume, and programs such as mv then make a copy that looks like a delivery.
// These attributes on the tops of both accounts hold the last such Move, so that a rollback knows of it.
const (
	MovedInAttr  = LocalAttrPrefix + "moved-in"
	MovedOutAttr = LocalAttrPrefix + "moved-out"
)

// Move is a rename between two accounts, as one of them records it. It has no path, which would outlive an erasure.
type Move struct {
	Other VolumeID
	Time  int64 // in Unix nanoseconds, by the client's clock
}

// Encode returns the value of an attribute.
func (m Move) Encode() []byte { return fmt.Appendf(nil, "%d %d", m.Other, m.Time) }

// DecodeMove takes the value of an attribute.
func DecodeMove(value []byte) (m Move, _ error) {
	if _, err := fmt.Sscanf(string(value), "%d %d", &m.Other, &m.Time); err != nil {
		return Move{}, fmt.Errorf("the record %q of a move between accounts: %w", value, Corrupt)
	}
	return m, nil
}
