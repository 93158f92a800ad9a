// Package compress compresses blocks of file data with zstd, or by decoding their base64.
// OSDs, encryption and erasure coding all use it, so that they agree on what is worth compressing.
//
// Its functions are safe for concurrent use.
package compress

import (
	"fmt"
	"sync"

	klauspost "github.com/klauspost/compress"
	"github.com/klauspost/compress/zstd"

	"pillarbox/objstore"
)

// BlockSize is the most data that is compressed as a unit. A read expands whole blocks.
const BlockSize = 64 << 10

// Base64 has few matches. Without entropy coding, such a block would stay raw.
var encoder = sync.OnceValue(func() *zstd.Encoder { return newEncoder(true) })

func newEncoder(entropyWithoutMatches bool) *zstd.Encoder {
	return must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(entropyWithoutMatches),
		zstd.WithWindowSize(BlockSize), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true)))
}

var decoder = sync.OnceValue(func() *zstd.Decoder {
	return must(zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(1<<20), zstd.WithDecodeAllCapLimit(true)))
})

// must is for the constructors above, which fail only on invalid options.
func must[T zstd.Encoder | zstd.Decoder](codec *T, err error) *T {
	if err != nil {
		panic(err)
	}
	return codec
}

// Append appends a block of at most BlockSize bytes to dst. It appends a zstd frame
// if that saves an eighth, and otherwise the block itself. A frame is therefore always
// shorter than its block.
func Append(dst, block []byte) (out []byte, compressed bool) {
	if !looksRandom(block) {
		if out = encoder().EncodeAll(block, dst); savesEnough(len(out)-len(dst), len(block)) {
			return out, true
		}
	}
	return append(dst, block...), false
}

func savesEnough(frame, block int) bool { return frame < block-block/8 }

// sampleSize is the length of each of the samples that looksRandom takes.
const sampleSize = 1024

// looksRandom spares the encoder data that is already compressed or encrypted. It
// samples the start, the middle and the end of a block.
func looksRandom(block []byte) bool {
	if len(block) < 3*sampleSize {
		return false
	}
	for _, at := range [...]int{0, (len(block) - sampleSize) / 2, len(block) - sampleSize} {
		if klauspost.ShannonEntropyBits(block[at:at+sampleSize]) < sampleSize*15/2 {
			return false
		}
	}
	return true
}

// Expand fills block with the contents of a frame. It fails with objstore.Corrupt
// unless the frame holds exactly len(block) bytes.
func Expand(block, frame []byte) error {
	if IsBase64(frame) {
		return expandBase64(block, frame)
	}
	return expandZstd(block, frame)
}

func expandZstd(block, frame []byte) error {
	out, err := decoder().DecodeAll(frame, block[:0:len(block)])
	if err != nil {
		return fmt.Errorf("decompress a block: %w: %w", objstore.Corrupt, err)
	}
	if len(out) != len(block) {
		return fmt.Errorf("a compressed block holds %d bytes instead of %d: %w", len(out), len(block), objstore.Corrupt)
	}
	copy(block, out) // in case the decoder used a buffer of its own
	return nil
}
