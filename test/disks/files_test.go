//go:build scale

package disks

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
)

const blockSize = 256 << 10

func writeSynced(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for block := range slices.Chunk(data, blockSize) {
		if _, err = f.Write(block); err != nil {
			break
		}
	}
	return errors.Join(err, f.Sync(), f.Close())
}

func readBack(t *testing.T, path string, want []byte) {
	f, err := os.Open(path)
	check(t, err)
	defer func() { check(t, f.Close()) }()
	buf := make([]byte, blockSize)
	for block := range slices.Chunk(want, blockSize) {
		n, err := io.ReadFull(f, buf[:len(block)])
		if check(t, err); !bytes.Equal(buf[:n], block) {
			t.Fatalf("%s differs from the written data", path)
		}
	}
}
