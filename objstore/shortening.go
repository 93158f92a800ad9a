package objstore

// RetentionKind names a setting that decides how long mail is kept.
type RetentionKind string

// The kinds of settings. Their values are seconds, unless noted.
const (
	RetentionTrash        RetentionKind = "trash"
	RetentionTrashRemoval RetentionKind = "trash-rm" // the rule above will apply
	RetentionHold         RetentionKind = "hold"
	RetentionHoldEnd      RetentionKind = "hold-until" // a Unix time
	RetentionBackups      RetentionKind = "backup"     // 0 keeps every backup
	RetentionHistory      RetentionKind = "history"    // of log shipping
	RetentionErasure      RetentionKind = "erasure"    // From counts the erasures that a backup location has yet to complete
)

// Shortening is a pending change to a shorter retention. The setting keeps its old value
// meanwhile, so a program that ignores or drops the change keeps mail longer.
type Shortening struct {
	Kind        RetentionKind `json:"kind"`
	Name        string        `json:"name"` // a path in the store, a backup location or a pool
	From        int64         `json:"from"`
	To          int64         `json:"to"`
	LeftSeconds int64         `json:"left_seconds"` // the least time until it applies

	// Only for trash rules and holds:
	Dir   Ino    `json:"dir,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"` // of the map at the request
}
