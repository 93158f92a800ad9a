package wallclock

import "time"

// Ago returns the time of an age by this host's clock alone. Automatic expiry must not use it.
func Ago(age time.Duration) time.Time { return time.Now().Add(-age) }
