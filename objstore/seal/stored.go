package seal

// BodySize returns how many bytes of a file an encrypted chunk holds, and needs no
// key. read fills p with the stored bytes at an offset.
func BodySize(read func(off uint32, p []byte) error) (int, error) {
	h, err := readHead(read)
	if err != nil {
		return 0, err
	}
	return h.size, nil
}

func readHead(read func(off uint32, p []byte) error) (*head, error) {
	b := make([]byte, headSize)
	if err := read(0, b); err != nil {
		return nil, err
	}
	return parseHead(b)
}

// ReadStored returns an encrypted chunk as it is stored, and needs no key. read
// fills p with the stored bytes at an offset.
func ReadStored(read func(off uint32, p []byte) error) ([]byte, error) {
	h, err := readHead(read)
	if err != nil {
		return nil, err
	}
	table := make([]byte, h.tableSize())
	if err := read(headSize, table); err != nil {
		return nil, err
	}
	if err := h.table(table); err != nil {
		return nil, err
	}
	b := make([]byte, h.ends[len(h.ends)-1])
	return b, read(0, b)
}
