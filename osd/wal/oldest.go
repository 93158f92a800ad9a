package wal

// Oldest returns the position from which the segments in a directory follow each
// other without a gap. It serves a repair that has lost the position to replay from.
func Oldest(dir string) (LSN, error) {
	found, err := (&Log{dir: dir}).list()
	if err != nil || len(found) == 0 {
		return 0, err
	}
	i := len(found) - 1
	for i > 0 && found[i-1].seq+1 == found[i].seq {
		i--
	}
	return found[i].start(), nil
}
