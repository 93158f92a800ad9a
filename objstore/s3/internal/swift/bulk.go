package swift

import (
	"bufio"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

const maxBulkLine = 3*(MaxContainerName+MaxObjectName+2) + 2 // with every byte percent-encoded

// ParseBulkDelete reads the body of a bulk delete: one percent-encoded path on each line.
func ParseBulkDelete(body io.Reader) (paths []Path, _ error) {
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxBulkLine)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if n > 2*MaxBulkDelete || line != "" && len(paths) == MaxBulkDelete {
			return nil, fmt.Errorf("a bulk delete takes at most %d paths", MaxBulkDelete)
		}
		if line == "" {
			continue
		}
		p, err := ParseEscapedPath(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		paths = append(paths, p)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return nil, fmt.Errorf("a line has more than %d bytes", maxBulkLine)
	}
	if lines.Err() != nil {
		return nil, lines.Err()
	}
	return paths, nil
}

// BulkResult is the outcome of deleting several paths.
type BulkResult struct {
	Deleted, NotFound int
	Failures          []Failure
}

// Failure is a path that could not be deleted.
type Failure struct {
	Path   Path
	Status int
}

func statusLine(status int) string { return fmt.Sprint(status, " ", http.StatusText(status)) }

// Encode returns the body of the response.
func (r BulkResult) Encode(f Format) ([]byte, error) {
	type failure struct {
		Name   string `xml:"name"`
		Status string `xml:"status"`
	}
	doc := struct {
		XMLName  xml.Name    `json:"-" xml:"delete"`
		Deleted  int         `json:"Number Deleted" xml:"number_deleted"`
		NotFound int         `json:"Number Not Found" xml:"number_not_found"`
		Body     string      `json:"Response Body" xml:"response_body"`
		Status   string      `json:"Response Status" xml:"response_status"`
		Pairs    [][2]string `json:"Errors" xml:"-"`
		Errors   []failure   `json:"-" xml:"errors>object"`
	}{Deleted: r.Deleted, NotFound: r.NotFound, Pairs: [][2]string{}}
	status := http.StatusOK
	for _, e := range r.Failures {
		if status = max(status, http.StatusBadRequest); e.Status >= 500 {
			status = http.StatusBadGateway
		}
		doc.Pairs = append(doc.Pairs, [2]string{e.Path.Escaped(), statusLine(e.Status)})
		doc.Errors = append(doc.Errors, failure{e.Path.Escaped(), statusLine(e.Status)})
	}
	doc.Status = statusLine(status)
	switch f {
	case JSON:
		return json.Marshal(doc)
	case XML:
		body, err := xml.Marshal(doc)
		return append([]byte(xml.Header), body...), err
	}
	body := fmt.Appendf(nil, "Number Deleted: %d\nNumber Not Found: %d\nResponse Body: \nResponse Status: %s\nErrors:\n", r.Deleted, r.NotFound, doc.Status)
	for _, e := range doc.Errors {
		body = fmt.Appendf(body, "%s, %s\n", e.Name, e.Status)
	}
	return body, nil
}
