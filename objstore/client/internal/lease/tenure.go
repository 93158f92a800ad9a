package lease

import "time"

// Tenure describes the use of a delegation. It is zero without one.
type Tenure struct {
	Granted time.Time
	Changed time.Time // of the last local change, or else Granted
	Waiting bool      // a program waits for the leader
}
