package objects

import (
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"hash/crc32"
	"hash/crc64"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

const EmptyMD5 = "d41d8cd98f00b204e9800998ecf8427e"

// Checksum is one that a client chose for an object.
type Checksum struct {
	Algorithm string `json:"a"`
	Value     string `json:"v"` // base64; of a composite one with "-N"
	Composite bool   `json:"c,omitempty"`
}

func (c *Checksum) Kind() string {
	if c.Composite {
		return "COMPOSITE"
	}
	return "FULL_OBJECT"
}

// nvme is the polynomial of CRC-64/NVME, reversed.
var nvme = crc64.MakeTable(NvmePoly)

const NvmePoly = 0x9a6c9329ac4bc9b5

func NewHash(algorithm string) hash.Hash {
	switch algorithm {
	case "CRC32":
		return crc32.NewIEEE()
	case "CRC32C":
		return crc32.New(crc32.MakeTable(crc32.Castagnoli))
	case "CRC64NVME":
		return crc64.New(nvme)
	case "SHA1":
		return sha1.New()
	case "SHA256":
		return sha256.New()
	}
	return nil
}

// digest sums what passes.
type digest struct {
	md5 hash.Hash
	sum hash.Hash // nil: none
}

func NewDigest(algorithm string) *digest { return &digest{md5.New(), NewHash(algorithm)} }

func (d *digest) Write(p []byte) (int, error) {
	d.md5.Write(p)
	if d.sum != nil {
		d.sum.Write(p)
	}
	return len(p), nil
}

func (d *digest) ETag() string { return hex.EncodeToString(d.md5.Sum(nil)) }

func (d *digest) Checksum() string {
	if d.sum == nil {
		return ""
	}
	return base64.StdEncoding.EncodeToString(d.sum.Sum(nil))
}

// copyBuffer is how much of a body is in memory at a time.
const copyBuffer = 256 << 10

// readPiece fails once the request is cancelled. File.Read does not notice that in a hole or in cached data.
func readPiece(ctx context.Context, f File, buf []byte, off uint64) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	return f.Read(ctx, buf, off)
}

// readFile passes a range of a file to fn, in pieces that fn must not keep.
func readFile(ctx context.Context, f File, off, n uint64, fn func([]byte) error) error {
	size := uint64(copyBuffer)
	if n <= 2*copyBuffer { // a second piece would cost a second request to the OSD
		size = n
	}
	buf, release, err := budget.Buffer(ctx, int(size))
	if err != nil {
		return err
	}
	defer release()
	ctx = prefetch.Until(ctx, off+n)
	for n > 0 {
		got, err := readPiece(ctx, f, buf[:min(n, uint64(len(buf)))], off)
		if err != nil {
			return err
		}
		if got == 0 {
			return objstore.Stale // it became shorter
		}
		if err := fn(buf[:got]); err != nil {
			return err
		}
		off, n = off+uint64(got), n-uint64(got)
	}
	return nil
}

// md5 sums a file.
func (b *Bucket) md5(ctx context.Context, ino objstore.Ino) (string, error) {
	f, err := b.NS.Open(ctx, ino)
	if err != nil {
		return "", err
	}
	defer f.Release()
	sum := md5.New()
	buf, release, err := budget.Buffer(ctx, copyBuffer)
	if err != nil {
		return "", err
	}
	defer release()
	for off := uint64(0); ; {
		n, err := readPiece(ctx, f, buf, off)
		if err != nil {
			return "", err
		}
		if n == 0 {
			return hex.EncodeToString(sum.Sum(nil)), nil
		}
		sum.Write(buf[:n])
		off += uint64(n)
	}
}
