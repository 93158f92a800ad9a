package objstore

import "unicode/utf8"

// IsHashName reports whether a directory name is one character long. With Map.HashedHomes,
// such a directory is never an account and does not count towards the volume depth.
func IsHashName(name string) bool { return name != "." && utf8.RuneCountInString(name) == 1 }
