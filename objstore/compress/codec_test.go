package compress

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pillarbox/objstore"
)

func wrapped(data []byte, width int, lineBreak string) (out []byte) {
	for line := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, data), width) {
		out = append(append(out, line...), lineBreak...)
	}
	return out
}

// roundTrip returns the stored form of a block, after checking that it reads back.
func roundTrip(t *testing.T, block []byte) []byte {
	t.Helper()
	out, compressed := Base64.Append([]byte("head"), block)
	stored, kept := bytes.CutPrefix(out, []byte("head"))
	if !kept || compressed != (len(stored) < len(block)) {
		t.Fatalf("%d bytes became %d, compressed %v", len(block), len(stored), compressed)
	}
	got := stored
	if compressed {
		got = make([]byte, len(block))
		if err := Expand(got, stored); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, block) {
		t.Fatalf("a block of %d bytes came back changed", len(block))
	}
	return stored
}

func TestEveryLayoutIsDecoded(t *testing.T) {
	random, _, _ := samples()
	for _, lineBreak := range []string{"\n", "\r\n"} {
		for _, width := range []int{1, 3, 4, 60, 64, 72, 75, 76, 998, 2 * BlockSize} {
			body := wrapped(random, width, lineBreak)
			for start := range min(width+2, 78) {
				stored := roundTrip(t, body[start:][:BlockSize])
				if limit := BlockSize*3/4*width/(width+len(lineBreak)) + 32; !IsBase64(stored) || len(stored) > limit {
					t.Fatalf("lines of %d with %q, from byte %d: %d bytes, want a base64 frame of at most %d", width, lineBreak, start, len(stored), limit)
				}
			}
		}
	}
}

// attachment returns random, repetitive, skewed or partly zero bytes, or text.
func attachment(rng *rand.Rand, random []byte) []byte {
	data := slices.Clone(random[rng.IntN(len(random)):])
	switch rng.IntN(7) {
	case 0:
		for i, period := 0, 1+rng.IntN(5000); i+period < len(data); i++ {
			data[i+period] = data[i]
		}
	case 1:
		for i, values := 0, 1+rng.IntN(255); i < len(data); i++ {
			data[i] = byte(rng.IntN(values))
		}
	case 2:
		hole := data[rng.IntN(len(data)):]
		clear(hole[:min(len(hole), rng.IntN(4000))])
	case 3:
		for rest := data; len(rest) > 0; {
			rest = rest[copy(rest, fmt.Sprintf("<td>%d</td>\n", rng.IntN(1000))):]
		}
	}
	return data
}

func TestIrregularMailTakesNoMoreThanZstd(t *testing.T) {
	random, _, _ := samples()
	flaws := []string{"=", "QR==", "QUJ=", "====", "\n", "\r", "\r\n", " ", "-", "_", "\x00", "\xff", "A"}
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var body []byte
		for range 1 + rng.IntN(4) {
			width := []int{76, 76, 72, 1 + rng.IntN(200), 1 << 20}[rng.IntN(5)]
			body = append(body, "--part\nContent-Transfer-Encoding: base64\n\n"...)
			body = append(body, wrapped(attachment(rng, random), width, "\r\n"[rng.IntN(2):])...)
		}
		for range rng.IntN(3) * rng.IntN(5) {
			at := rng.IntN(len(body))
			body = slices.Replace(body, at, at+rng.IntN(2), []byte(flaws[rng.IntN(len(flaws))])...)
		}
		for block := range slices.Chunk(body, BlockSize) {
			frame, _ := Append(nil, block)
			if stored := roundTrip(t, block); len(stored) > len(frame) {
				t.Errorf("seed %d: %d bytes, and %d with zstd", seed, len(stored), len(frame))
			}
		}
	}
}

func TestEveryByteSurvivesInARun(t *testing.T) {
	random, _, _ := samples()
	for c := range 256 {
		for at := 690; at < 694; at++ {
			block := wrapped(random[:1200], 76, "\n")
			block[at] = byte(c)
			roundTrip(t, block)
		}
	}
}

// frameFixture is a stored frame, which every release must read.
const (
	frameFixture = "\xb6\x02\x07\x00" + "\x02\x00\x03\x00\x01\x00\x04\x00\x01" + "\x01\x00\x02\x00\x03\x00\x03\x00\x00" + "> |QR==" + "Pillarboxstores"
	frameText    = "> UG\r\nlsbGF\r\nyYm94|c3Rv\ncmVzQR=="
)

func TestBase64FrameFixture(t *testing.T) {
	got := make([]byte, len(frameText))
	if err := Expand(got, []byte(frameFixture)); err != nil || string(got) != frameText {
		t.Errorf("got %q: %v", got, err)
	}
	for n := range len(frameFixture) {
		if err := Expand(got, []byte(frameFixture[:n])); !errors.Is(err, objstore.Corrupt) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
	if err := expandZstd(got, []byte(frameFixture)); err == nil {
		t.Error("an older release would accept the frame")
	}
}

func FuzzBase64RoundTrip(f *testing.F) {
	random, _, text := samples()
	f.Add(wrapped(random[:1000], 76, "\r\n")[5:])
	f.Add(slices.Concat(text[:90], wrapped(text[:700], 61, "\n"), wrapped(random[:500], 999, "")))
	f.Fuzz(func(t *testing.T, block []byte) { roundTrip(t, block[:min(len(block), BlockSize)]) })
}

func FuzzExpand(f *testing.F) {
	_, _, text := samples()
	block := slices.Concat(text[:180], wrapped(text[:2000], 76, "\n"))
	frame, _ := Base64.Append(nil, block)
	f.Add(frame, uint16(len(block)))
	f.Add([]byte(frameFixture), uint16(len(frameText)))
	f.Fuzz(func(t *testing.T, frame []byte, size uint16) {
		var guard [64]byte
		buf := make([]byte, int(size)+len(guard))
		if err := Expand(buf[:size], frame); err != nil && !errors.Is(err, objstore.Corrupt) {
			t.Error(err)
		}
		if !bytes.HasSuffix(buf, guard[:]) {
			t.Error("Expand wrote past the block")
		}
	})
}

func BenchmarkCodecs(b *testing.B) {
	random, _, _ := samples()
	var text []byte
	for _, c := range random {
		text = fmt.Appendf(text, "Received: from mx%d.example.org by host%d\n", c, len(text))
	}
	for kind, body := range map[string][]byte{"attachment": wrapped(random, 76, "\n"), "encoded-text": wrapped(text, 76, "\n"), "text": text} {
		for name, codec := range map[string]Codec{"zstd": Zstd, "base64": Base64} {
			frame, _ := codec.Append(nil, body[:BlockSize])
			buf := make([]byte, BlockSize)
			b.Run(kind+"/append/"+name, func(b *testing.B) {
				for b.SetBytes(BlockSize); b.Loop(); {
					codec.Append(buf[:0], body[:BlockSize])
				}
				b.ReportMetric(float64(len(frame))/BlockSize, "ratio")
			})
			b.Run(kind+"/expand/"+name, func(b *testing.B) {
				for b.SetBytes(BlockSize); b.Loop(); {
					if err := Expand(buf, frame); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
