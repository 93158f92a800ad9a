package s3

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"pillarbox/objstore/s3/internal/swift"
)

// This file routes Swift requests and translates them into S3 requests.

// swiftRequest is a request to the Swift API.
type swiftRequest struct {
	*request
	path swift.Path

	tempURL bool
	scope   string // the only container that a TempURL may reach; empty: any
}

type swiftHandler func(*swiftRequest) error

// swiftEndpoint returns the handler of a Swift request, or nil for an S3 request.
// Swift's paths are also S3 paths. S3 keeps every request that is signed for it, and
// every anonymous request that a bucket could serve.
func (q *request) swiftEndpoint() swiftHandler {
	h, path := q.r.Header, q.r.URL.Path
	presigned := q.query.Has("X-Amz-Algorithm") || q.query.Has("X-Amz-Signature") || q.query.Has("AWSAccessKeyId")
	if h.Get("Authorization") != "" || presigned || q.g.hostBucket(q.r.Host) != "" {
		return nil
	}
	switch {
	case strings.HasPrefix(path, "/v1/"):
		if swiftToken(h) != "" || q.query.Has(swift.SignatureParam) || q.noBucket("v1") {
			return (*swiftRequest).storage
		}
	case path == "/auth/v1.0", path == "/auth/v1.0/":
		if user, _ := swiftCredentials(h); user != "" || q.noBucket("auth") {
			return (*swiftRequest).login
		}
	case path == "/info" && len(q.query) == 0 && (q.r.Method == http.MethodGet || q.r.Method == http.MethodHead):
		if swiftToken(h) != "" || !q.listableByAnyone("info") {
			return (*swiftRequest).info
		}
	case q.r.Method == http.MethodPost && len(q.query) == 0 && (strings.HasSuffix(path, "/v2.0/tokens") || strings.HasSuffix(path, "/auth/tokens")):
		return func(*swiftRequest) error {
			return failWith("Unsupported", "Keystone is not supported. Use authentication version 1.0 at /auth/v1.0.")
		}
	}
	return nil
}

func hasCode(err error, codes ...string) bool {
	return err != nil && slices.Contains(codes, toError(err).Code)
}

func (q *request) noBucket(name string) bool {
	_, err := q.g.loadBucket(q.ctx, name)
	return hasCode(err, "NoSuchBucket")
}

// listableByAnyone also returns true if the store fails, so that S3 reports the failure.
func (q *request) listableByAnyone(name string) bool {
	_, err := (&swiftRequest{request: q}).open(q.r.Method, swift.Path{Container: name}, nil, nil)
	return !hasCode(err, "NoSuchBucket", "AccessDenied")
}

func (q *request) serveSwift(serve swiftHandler) error {
	q.swift = true
	h := q.w.Header()
	h.Del("X-Amz-Request-Id")
	h.Del("X-Amz-Id-2")
	h.Set("X-Trans-Id", q.id)
	h.Set("X-Openstack-Request-Id", q.id)
	return serve(&swiftRequest{request: q})
}

// swiftOperation is an entry of the dispatch table. The first one that fits is used.
type swiftOperation struct {
	method string
	level  level
	param  string // a query parameter that must be present
	name   string // for metrics and the access log
	do     swiftHandler
}

var swiftOperations = []swiftOperation{
	{"GET", onService, "", "SwiftGetAccount", (*swiftRequest).getAccount},
	{"HEAD", onService, "", "SwiftHeadAccount", (*swiftRequest).getAccount},
	{"POST", onService, "bulk-delete", "SwiftBulkDelete", (*swiftRequest).bulkDelete},
	{"DELETE", onService, "bulk-delete", "SwiftBulkDelete", (*swiftRequest).bulkDelete},
	{"POST", onService, "", "SwiftPostAccount", (*swiftRequest).postAccount},

	{"GET", onBucket, "", "SwiftGetContainer", (*swiftRequest).getContainer},
	{"HEAD", onBucket, "", "SwiftHeadContainer", (*swiftRequest).getContainer},
	{"PUT", onBucket, "", "SwiftPutContainer", (*swiftRequest).putContainer},
	{"POST", onBucket, "", "SwiftPostContainer", (*swiftRequest).postContainer},
	{"DELETE", onBucket, "", "SwiftDeleteContainer", (*swiftRequest).delete},

	{"GET", onObject, "", "SwiftGetObject", (*swiftRequest).get},
	{"HEAD", onObject, "", "SwiftHeadObject", (*swiftRequest).get},
	{"PUT", onObject, "", "SwiftPutObject", (*swiftRequest).put},
	{"COPY", onObject, "", "SwiftCopyObject", (*swiftRequest).copyTo},
	{"POST", onObject, "", "SwiftPostObject", (*swiftRequest).post},
	{"DELETE", onObject, "", "SwiftDeleteObject", (*swiftRequest).delete},
}

// storage serves a request to an account, a container or an object.
func (s *swiftRequest) storage() error {
	account, path, err := swift.ParseRequestPath(s.r.URL.Path)
	if err != nil {
		return badRequest(err)
	}
	s.path, s.bucket, s.key = path, path.Container, path.Object
	at := onObject
	switch {
	case s.bucket == "":
		at = onService
	case s.key == "":
		at = onBucket
	}
	i := slices.IndexFunc(swiftOperations, func(o swiftOperation) bool {
		return o.method == s.r.Method && o.level == at && (o.param == "" || s.query.Has(o.param))
	})
	if i >= 0 {
		s.op = &operation{name: swiftOperations[i].name}
	}
	if err := s.authenticate(account); err != nil {
		return err
	}
	if err := s.refuseUnsupported(at); err != nil {
		return err
	}
	if i < 0 {
		return fail("MethodNotAllowed")
	}
	return swiftOperations[i].do(s)
}

// Features that the gateway lacks. Ignoring them would break what the client relies on.
var (
	unsupportedParams  = []string{"extract-archive", "version-id", "part-number"}
	unsupportedHeaders = []string{ // by prefix
		"X-Delete-At", "X-Delete-After", "X-Symlink-", "X-Storage-Policy", "X-Versions-", "X-History-Location",
		"X-Container-Read", "X-Container-Write", "X-Container-Sync-", "X-Account-Access-Control",
		"X-Account-Meta-Quota-", "X-Container-Meta-Quota-", "X-Container-Meta-Web-", "X-Container-Meta-Access-Control-",
	}
)

func (s *swiftRequest) refuseUnsupported(at level) error {
	for _, name := range unsupportedParams {
		if s.query.Has(name) {
			return unsupported("The parameter " + name)
		}
	}
	if s.query.Has("bulk-delete") && at != onService {
		return failWith("InvalidRequest", "Send a bulk delete to the account's URL.")
	}
	if s.query.Has("multipart-manifest") {
		if want := strings.ToLower(s.r.Method); s.query.Get("multipart-manifest") != strings.Replace(want, "head", "get", 1) {
			return unsupported("This value of multipart-manifest with " + s.r.Method)
		}
	}
	for name := range s.r.Header {
		if s.r.Header.Get(name) != "" && slices.ContainsFunc(unsupportedHeaders, func(p string) bool { return strings.HasPrefix(name, p) }) {
			return unsupported("The header " + name)
		}
	}
	for _, name := range []string{"X-Copy-From-Account", "Destination-Account"} {
		if v := s.r.Header.Get(name); v != "" && v != "AUTH_"+s.user.ID && v != "AUTH_"+url.QueryEscape(s.user.ID) {
			return unsupported("Another account in " + name)
		}
	}
	return nil
}

// open starts an S3 request by the same caller, and applies the checks that precede
// every S3 operation. The request has no body, and its response is discarded.
func (s *swiftRequest) open(method string, p swift.Path, query url.Values, header http.Header) (*request, error) {
	if s.scope != "" && p.Container != s.scope {
		return nil, failWith("Unauthorized", "A container's TempURL key gives no access to other containers.")
	}
	r := s.r.WithContext(s.ctx)
	r.Method, r.Header, r.Body, r.ContentLength, r.TransferEncoding = method, http.Header{}, http.NoBody, 0, nil
	maps.Copy(r.Header, header)
	copyHeaders(r.Header, s.r.Header, "Referer", "User-Agent") // for policy conditions
	q := &request{
		g: s.g, ctx: s.ctx, w: &recorder{ResponseWriter: muted{s.w, http.Header{}}}, r: r, id: s.id, now: s.now, size: -1,
		query: query, bucket: p.Container, key: p.Object, signed: s.signed, user: s.user, swift: true,
	}
	q.patience()
	if q.op = findOperation(q); q.op == nil {
		return nil, fail("MethodNotAllowed")
	}
	return q, q.enter()
}

func copyHeaders(to, from http.Header, names ...string) {
	for _, name := range names {
		if values, ok := from[name]; ok {
			to[name] = values
		}
	}
}

// muted discards a response, but still controls the connection's deadlines.
type muted struct {
	client http.ResponseWriter
	header http.Header
}

func (m muted) Header() http.Header         { return m.header }
func (m muted) WriteHeader(int)             {}
func (m muted) Write(p []byte) (int, error) { return len(p), nil }
func (m muted) Unwrap() http.ResponseWriter { return m.client }

// format is the format that the client wants for a listing or a bulk response.
func (s *swiftRequest) format() swift.Format {
	return swift.ChooseFormat(s.query.Get("format"), s.r.Header.Get("Accept"))
}

// sendDocument sends a body that the gateway generated.
func (q *request) sendDocument(status int, f swift.Format, body []byte) error {
	h := q.w.Header()
	h.Set("Content-Type", f.ContentType())
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Content-Type-Options", "nosniff")
	q.patience()
	q.w.WriteHeader(status)
	_, err := q.w.Write(body)
	return err
}

// unsupported has status 400, because Swift clients retry after 501.
func unsupported(what string) error { return failWith("Unsupported", what+" is not supported.") }

func badRequest(err error) *Error {
	return failWith("InvalidRequest", fmt.Sprintf("Invalid request: %v.", err))
}

// swiftCodes lists the errors whose status or message differs in Swift.
var swiftCodes = map[string]codeInfo{
	"Unauthorized":        {http.StatusUnauthorized, ""},
	"Conflict":            {http.StatusConflict, ""},
	"BadDigest":           {http.StatusUnprocessableEntity, "The ETag header does not match the contents."},
	"EntityTooLarge":      {http.StatusRequestEntityTooLarge, "The object is too large."},
	"QuotaExceeded":       {http.StatusRequestEntityTooLarge, ""},
	"RequestTimeout":      {http.StatusRequestTimeout, ""},
	"NoSuchBucket":        {http.StatusNotFound, "The container does not exist."},
	"NoSuchKey":           {http.StatusNotFound, "The object does not exist."},
	"BucketAlreadyExists": {http.StatusConflict, "The container name is taken. All users share one set of names."},
	"BucketNotEmpty":      {http.StatusConflict, "The container is not empty."},
}

// swiftError translates an S3 error.
func swiftError(e *Error) *Error {
	out := &Error{Code: e.Code, Message: e.Message, Status: e.Status, Headers: maps.Clone(e.Headers)}
	if c, ok := swiftCodes[e.Code]; ok {
		if out.Status = c.status; c.text != "" {
			out.Message = c.text
		}
	}
	maps.DeleteFunc(out.Headers, func(name, _ string) bool { return strings.HasPrefix(name, "X-Amz-") })
	if out.Status == http.StatusUnauthorized {
		out.Headers = map[string]string{"Www-Authenticate": `Swift realm="Pillarbox"`}
	}
	return out
}

func (q *request) sendSwiftError(e *Error) {
	// A failed write means that the client is gone.
	_ = q.sendDocument(e.Status, swift.Plain, []byte(swift.OneLine(e.Message)+"\n"))
}
