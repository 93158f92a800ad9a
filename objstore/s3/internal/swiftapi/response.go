package swiftapi

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"pillarbox/objstore/s3/internal/swift"
	"pillarbox/objstore/s3/objects"
)

// format is the format that the client wants for a listing or a bulk response.
func (s *request) format() swift.Format {
	return swift.ChooseFormat(s.query.Get("format"), s.r.Header.Get("Accept"))
}

// done sends a response without a body.
func (s *request) done(status int) error {
	return s.sendDocument(status, "text/html; charset=UTF-8", nil)
}

// sendDocument sends a body that the gateway generated.
func (s *request) sendDocument(status int, contentType string, body []byte) error {
	s.Progress()
	return writeDocument(s.w, status, contentType, body)
}

func writeDocument(w http.ResponseWriter, status int, contentType string, body []byte) (err error) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Content-Type-Options", "nosniff")
	if w.WriteHeader(status); len(body) > 0 {
		_, err = w.Write(body)
	}
	return err
}

// unsupported has status 400, because Swift clients retry after 501.
func unsupported(what string) error {
	return objects.FailWith("Unsupported", what+" is not supported.")
}

func badRequest(err error) *objects.Error {
	return objects.FailWith("InvalidRequest", fmt.Sprintf("Invalid request: %v.", err))
}

// swiftCodes lists the errors whose status or message differs in Swift.
var swiftCodes = map[string]struct {
	status int
	text   string
}{
	"Unauthorized":        {http.StatusUnauthorized, ""},
	"Conflict":            {http.StatusConflict, ""},
	"BadDigest":           {http.StatusUnprocessableEntity, "The ETag header does not match the contents."},
	"EntityTooLarge":      {http.StatusRequestEntityTooLarge, "The object is too large."},
	"QuotaExceeded":       {http.StatusRequestEntityTooLarge, ""},
	"RequestTimeout":      {http.StatusRequestTimeout, ""},
	"NoSuchBucket":        {http.StatusNotFound, "The container does not exist."},
	"NoSuchKey":           {http.StatusNotFound, "The object does not exist."},
	"BucketAlreadyExists": {http.StatusConflict, "The container name is taken. All users share one set of names."},
	"OperationAborted":    {http.StatusConflict, "Another request has changed the container meanwhile. Try again."},
	"BucketNotEmpty":      {http.StatusConflict, "The container is not empty."},
}

// Translate translates an S3 error.
func Translate(e *objects.Error) *objects.Error {
	out := &objects.Error{Code: e.Code, Message: e.Message, Status: e.Status, Headers: maps.Clone(e.Headers)}
	if c, ok := swiftCodes[e.Code]; ok {
		if out.Status = c.status; c.text != "" {
			out.Message = c.text
		}
	}
	maps.DeleteFunc(out.Headers, func(name, _ string) bool { return strings.HasPrefix(name, "X-Amz-") })
	return out
}

// SendError sends a translated error as plain text.
func SendError(w http.ResponseWriter, e *objects.Error) {
	text := swift.OneLine(e.Message)
	if strings.HasSuffix(text, ".") { // Swift's own fixed phrases have no line end
		text += "\n"
	}
	_ = writeDocument(w, e.Status, swift.Plain.ContentType(), []byte(text)) // fails if the client is gone
}

// parseFailure blames the client for a document, unless reading it has failed.
func parseFailure(err error) error {
	if objects.HasCode(err, "InternalError") {
		return badRequest(err)
	}
	return err
}
