package swift

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"mime"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Format is the media type of a listing or a bulk response.
type Format string

// The formats of responses.
const (
	Plain Format = "text/plain"
	JSON  Format = "application/json"
	XML   Format = "application/xml"
)

// ContentType returns the value of the Content-Type header.
func (f Format) ContentType() string { return string(f) + "; charset=utf-8" }

// ChooseFormat applies the format parameter, or else the Accept header.
func ChooseFormat(param, accept string) Format {
	if param != "" {
		accept = "application/" + param
	}
	best, weight := Plain, 0.0
	for item := range strings.SplitSeq(accept, ",") {
		name, params, _ := mime.ParseMediaType(item) // the name is empty after an error
		format, known := map[string]Format{"text/plain": Plain, "application/json": JSON, "application/xml": XML, "text/xml": XML}[name]
		q, err := strconv.ParseFloat(params["q"], 64)
		if err != nil {
			q = 1
		}
		if known && q > weight {
			best, weight = format, q
		}
	}
	return best
}

// Page holds the parameters of a listing.
type Page struct {
	Prefix, Delimiter, Marker, EndMarker string
	Limit                                int
	NoSubdirs                            bool // set by the path parameter
}

// ParsePage reads the parameters of a listing.
func ParsePage(query url.Values) (Page, error) {
	p := Page{Prefix: query.Get("prefix"), Delimiter: query.Get("delimiter"), Marker: query.Get("marker"), EndMarker: query.Get("end_marker"), Limit: MaxListing}
	if query.Has("path") {
		p.Prefix, p.Delimiter, p.NoSubdirs = strings.TrimRight(query.Get("path"), "/"), "/", true
		if query.Get("path") != "" {
			p.Prefix += "/"
		}
	}
	if s := query.Get("limit"); s != "" && strings.Trim(s, "0123456789") == "" { // Swift ignores any other
		var err error
		if p.Limit, err = strconv.Atoi(s); err != nil || p.Limit > MaxListing {
			return p, fmt.Errorf("limit must be a number from 0 to %d", MaxListing)
		}
	}
	if IsTrue(query.Get("reverse")) {
		return p, errors.New("reverse listings are not supported")
	}
	return p, nil
}

// Ended reports whether a name is at or after the end marker.
func (p Page) Ended(name string) bool { return p.EndMarker != "" && name >= p.EndMarker }

// IsTrue reports whether Swift takes a value as true.
func IsTrue(s string) bool {
	switch strings.ToLower(s) {
	case "true", "1", "yes", "on", "t", "y":
		return true
	}
	return false
}

// Entry is an element of a listing: an Object, a Container or a Subdir.
type Entry interface{ name() string }

// Object is an entry of a container's listing.
type Object struct {
	XMLName      xml.Name `json:"-" xml:"object"`
	Name         string   `json:"name" xml:"name"`
	Hash         string   `json:"hash" xml:"hash"`
	Bytes        uint64   `json:"bytes" xml:"bytes"`
	ContentType  string   `json:"content_type" xml:"content_type"`
	LastModified string   `json:"last_modified" xml:"last_modified"`
	SLOETag      string   `json:"slo_etag,omitempty" xml:"-"`
}

// Container is an entry of an account's listing.
type Container struct {
	XMLName      xml.Name `json:"-" xml:"container"`
	Name         string   `json:"name" xml:"name"`
	Count        uint64   `json:"count" xml:"count"`
	Bytes        uint64   `json:"bytes" xml:"bytes"`
	LastModified string   `json:"last_modified" xml:"last_modified"`
}

// Subdir stands for all names with a common prefix.
type Subdir struct {
	XMLName xml.Name `json:"-" xml:"subdir"`
	Name    string   `json:"subdir" xml:"name"`
	Attr    string   `json:"-" xml:"name,attr"`
}

// NewSubdir returns the entry for a common prefix.
func NewSubdir(prefix string) Subdir { return Subdir{Name: prefix, Attr: prefix} }

func (o Object) name() string    { return o.Name }
func (c Container) name() string { return c.Name }
func (s Subdir) name() string    { return s.Name }

// ListingTime formats the last_modified field.
func ListingTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000") }

// Listing is a page of an account or a container.
type Listing struct {
	XMLName xml.Name // "account" or "container"
	Name    string   `xml:"name,attr"`
	Entries []Entry
}

// Encode returns the body of the response.
func (l Listing) Encode(f Format) ([]byte, error) {
	switch f {
	case JSON:
		return json.Marshal(append([]Entry{}, l.Entries...))
	case XML:
		body, err := xml.Marshal(l)
		return append([]byte(xml.Header), body...), err
	}
	var body []byte
	for _, e := range l.Entries {
		body = append(append(body, OneLine(e.name())...), '\n')
	}
	return body, nil
}

// OneLine percent-encodes control characters and line separators, so that text
// cannot add a line to a plain response or control a terminal.
func OneLine(s string) string {
	var b strings.Builder
	for _, r := range s {
		if unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) {
			b.WriteString(url.PathEscape(string(r)))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
