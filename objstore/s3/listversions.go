package s3

import (
	"context"
	"encoding/xml"
	"iter"
	"net/http"
	"slices"
	"strings"
)

type versionXML struct {
	XMLName      xml.Name
	Key          string
	VersionId    string
	IsLatest     bool
	LastModified string
	ETag         string   `xml:",omitempty"`
	Size         *uint64  `xml:",omitempty"`
	StorageClass string   `xml:",omitempty"`
	Owner        ownerXML `xml:"Owner"`
}

type versionsXML struct {
	XMLName             xml.Name `xml:"ListVersionsResult"`
	Xmlns               string   `xml:"xmlns,attr"`
	Name                string
	Prefix              string
	KeyMarker           string
	VersionIdMarker     string
	NextKeyMarker       string `xml:",omitempty"`
	NextVersionIdMarker string `xml:",omitempty"`
	MaxKeys             int
	Delimiter           string `xml:",omitempty"`
	EncodingType        string `xml:",omitempty"`
	IsTruncated         bool
	Versions            []versionXML
	CommonPrefixes      []prefixXML `xml:"CommonPrefixes"`
}

// versions yields every key with all its versions, newest first.
func (b *bucket) versions(w *walker) iter.Seq2[string, []*version] {
	return func(yield func(string, []*version) bool) {
		for f := range merge(w.keys(), w.odd(versionsDir, true)) {
			if !w.hit(f.key) {
				continue
			}
			h, err := b.historyOf(w.ctx, f)
			if err != nil {
				w.err = err
				return
			}
			if len(h.versions) > 0 && !yield(f.key, h.versions) {
				return
			}
		}
	}
}

// historyOf is snapshot for a key from a walker. If the key has no earlier versions and
// still names the same file, the record from the walk is its whole history.
func (b *bucket) historyOf(ctx context.Context, f found) (history, error) {
	now, err := b.stampOf(ctx, f.key)
	if err != nil {
		return history{}, err
	}
	if now == (stamp{cur: f.place.attr.Ino}) {
		if v, err := b.loadFound(ctx, f); !isGone(err) {
			return history{cur: v, versions: []*version{v}}, err
		}
	}
	return b.snapshot(ctx, f.key)
}

func (q *request) listVersions() error {
	p, err := q.page("max-keys")
	if err != nil {
		return err
	}
	keyMarker, idMarker := q.query.Get("key-marker"), q.query.Get("version-id-marker")
	if idMarker != "" && keyMarker == "" {
		return failWith("InvalidArgument", "A version-id marker cannot be specified without a key marker.")
	}
	doc := versionsXML{
		Xmlns: xmlns, Name: q.b.name, Prefix: p.encode(p.prefix), KeyMarker: p.encode(keyMarker), VersionIdMarker: idMarker,
		Delimiter: p.encode(p.delimiter), EncodingType: p.encoding, MaxKeys: p.max,
	}
	w := &walker{ctx: q.ctx, b: q.b.bucket, prefix: p.prefix, after: keyMarker, page: p}
	if idMarker != "" && keyMarker != "" {
		w.after, w.from = "", keyMarker // the key itself is wanted, too
	}
	if cp, ok := p.group(keyMarker); ok && strings.HasPrefix(keyMarker, p.prefix) {
		w.skip = cp
	}
	n := 0
	lastKey, lastID := "", ""
pages:
	for key, list := range q.b.versions(w) {
		if idMarker != "" && key == keyMarker {
			i := slices.IndexFunc(list, func(v *version) bool { return v.id() == idMarker })
			list = list[i+1:]
		}
		if len(list) == 0 {
			continue
		}
		if n == p.max {
			doc.IsTruncated = p.max > 0
			break
		}
		if cp, ok := p.group(key); ok {
			doc.CommonPrefixes = append(doc.CommonPrefixes, prefixXML{p.encode(cp)})
			w.skip, lastKey, lastID = cp, cp, ""
			n++
			continue
		}
		for _, v := range list {
			if n == p.max {
				doc.IsTruncated = p.max > 0
				break pages
			}
			if err := reserveEntry(q.ctx, key); err != nil {
				return err
			}
			x := versionXML{
				XMLName: xml.Name{Local: "Version"}, Key: p.encode(key), VersionId: v.id(), IsLatest: v.latest,
				LastModified: v.modified().Format(xmlTime), Owner: q.ownerXML(v.Owner),
			}
			if v.Marker {
				x.XMLName.Local = "DeleteMarker"
			} else {
				etag, err := q.b.etag(q.ctx, v)
				if isGone(err) {
					continue
				}
				if err != nil {
					return err
				}
				x.ETag, x.Size, x.StorageClass = `"`+etag+`"`, new(v.attr.Size), "STANDARD"
			}
			doc.Versions = append(doc.Versions, x)
			lastKey, lastID = key, v.id()
			n++
		}
	}
	if w.err != nil {
		return w.err
	}
	if doc.IsTruncated {
		doc.NextKeyMarker, doc.NextVersionIdMarker = p.encode(lastKey), lastID
	}
	return q.answerXML(http.StatusOK, &doc)
}
