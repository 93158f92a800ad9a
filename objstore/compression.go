package objstore

// Compression is the store's compression setting. The zero value is that of a store
// in which it was never set: only encrypted accounts are compressed.
type Compression struct {
	Mode CompressionMode `json:"mode"`
}

// CompressionMode says whether new data is compressed.
type CompressionMode string

// The compression modes.
const (
	CompressionUnset CompressionMode = ""
	CompressionOn    CompressionMode = "on"
	CompressionOff   CompressionMode = "off"
)

func (c Compression) fault() string {
	switch c.Mode {
	case CompressionUnset, CompressionOn, CompressionOff:
		return ""
	}
	return "unknown compression mode " + string(c.Mode)
}
