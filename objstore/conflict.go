package objstore

import "fmt"

// ErrChunkConflict refuses a write that would change an existing chunk. Its kind is
// Unavailable, so that mail is deferred: the same data succeeds under a new ID.
var ErrChunkConflict = fmt.Errorf("the chunk ID is in use for other contents; write the data again, and upgrade the client if it is older than the OSDs: %w", Unavailable)
