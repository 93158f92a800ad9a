package swift

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// SegmentRequest is an entry of the manifest that a client uploads. Only Path is required.
type SegmentRequest struct {
	Path  string      `json:"path"`
	ETag  string      `json:"etag,omitempty"`
	Size  json.Number `json:"size_bytes,omitempty"`
	Range string      `json:"range,omitempty"`
}

// ParseManifest parses the manifest of a static large object, and returns the
// entries with the objects that they name.
func ParseManifest(data []byte) (entries []SegmentRequest, paths []Path, _ error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	malformed := errors.New("the manifest must be a JSON list of objects with path, etag, size_bytes and range")
	if start, _ := d.Token(); start != json.Delim('[') {
		return nil, nil, malformed
	}
	for d.More() && len(entries) <= MaxSegments {
		var e SegmentRequest
		if err := d.Decode(&e); err != nil {
			return nil, nil, fmt.Errorf("%w: %.200w", malformed, err)
		}
		entries = append(entries, e)
	}
	if len(entries) == 0 || len(entries) > MaxSegments {
		return nil, nil, fmt.Errorf("the manifest must have 1 to %d segments", MaxSegments)
	}
	if end, _ := d.Token(); end != json.Delim(']') {
		return nil, nil, malformed
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, nil, errors.New("the manifest has text after its list")
	}
	for i, e := range entries {
		p, err := ParsePath(e.Path)
		if err == nil && p.Object == "" {
			err = errors.New("the path must be CONTAINER/OBJECT")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("segment %d: %w", i+1, err)
		}
		paths = append(paths, p)
	}
	return entries, paths, nil
}

// Segment is a verified entry of a manifest, as it is stored and returned.
type Segment struct {
	Name  string `json:"name"`
	Hash  string `json:"hash"`
	Bytes uint64 `json:"bytes"`           // of the whole segment
	Range string `json:"range,omitempty"` // FIRST-LAST
}

// LargeETag returns the ETag of a large object with these segments.
func LargeETag(segments []Segment) string {
	var b strings.Builder
	for _, s := range segments {
		b.WriteString(s.Hash)
		if s.Range != "" {
			b.WriteString(":" + s.Range + ";")
		}
	}
	sum := md5.Sum([]byte(b.String()))
	return hex.EncodeToString(sum[:])
}

// PackSegments encodes a manifest for storage.
func PackSegments(segments []Segment) ([]byte, error) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	err := errors.Join(json.NewEncoder(w).Encode(segments), w.Close())
	return b.Bytes(), err
}

// UnpackSegments decodes the result of PackSegments.
func UnpackSegments(data []byte) (segments []Segment, _ error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	// JSON escapes can make a name six times as long.
	text, err := io.ReadAll(io.LimitReader(r, 8*MaxManifest))
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &segments)
	return segments, err
}
