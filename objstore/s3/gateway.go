package s3

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
	"pillarbox/objstore/s3/internal/swiftapi"
	"pillarbox/objstore/s3/objects"
)

// Access is one request for the access log.
type Access struct {
	Time               time.Time
	Remote, User, ID   string
	Operation          string // as "PutObject"; for metrics
	Bucket, Key        string
	Method, URI        string
	Status             int
	Code               string // of the error; empty: none
	Sent, Size         int64  // bytes; Size of the object
	Took               time.Duration
	Referer, UserAgent string
	Version, Host      string
	SigKind, SigHow    string
}

// Options of a Gateway.
type Options struct {
	Users   objects.Users
	Domains []string     // of virtual-host style requests: bucket.DOMAIN
	Region  string       // what clients are told; us-east-1
	Log     *slog.Logger // slog.Default()
	Access  func(Access) // called for every request; may be nil

	// BindGrant stores the directory of a grant that has none; may be nil.
	BindGrant func(ctx context.Context, user, name string, dir objstore.Ino) error
	// VolumeUsage returns a volume's counters, from which the Swift API estimates
	// the size of a large container; may be nil.
	VolumeUsage func(ctx context.Context, vol objstore.VolumeID) (files, bytes uint64, err error)
	// Extents saves a request for each read of an encrypted object; may be nil.
	Extents ExtentReader
}

// Gateway is an http.Handler that speaks S3.
type Gateway struct {
	ns     objects.Namespace
	opt    Options
	log    *slog.Logger
	store  *objects.Store
	memory *budget.Pool
}

// requestsMemory is the memory of all requests in progress.
const requestsMemory = 80 << 20

// New makes a gateway to a namespace.
func New(ns objects.Namespace, o Options) *Gateway {
	if o.Log == nil {
		o.Log = slog.Default()
	}
	if o.Region == "" {
		o.Region = "us-east-1"
	}
	s := &objects.Store{NS: ns, Users: o.Users, Log: o.Log, BindGrant: o.BindGrant, VolumeUsage: o.VolumeUsage}
	return &Gateway{ns: ns, opt: o, log: o.Log, store: s, memory: budget.NewPool(requestsMemory)}
}

// request is one on its way.
type request struct {
	g      *Gateway
	ctx    context.Context
	w      *objects.Recorder
	r      *http.Request
	id     string
	now    time.Time
	query  url.Values
	bucket string
	key    string
	op     *operation
	signed signed
	user   *objects.User // nil: anonymous
	b      *objects.Handle
	to     *objects.Writer // of an authorised upload
	size   int64           // of the object, for the log
	swift  bool            // the client uses the Swift API
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, free := g.memory.Open(r.Context())
	defer free()
	q := &request{g: g, ctx: ctx, w: &objects.Recorder{ResponseWriter: w}, r: r, id: strings.ToUpper(objects.RandomHex(8)), now: time.Now(), size: -1}
	q.w.Header().Set("X-Amz-Request-Id", q.id)
	q.w.Header().Set("X-Amz-Id-2", q.id)
	q.w.Header().Set("Server", "Pillarbox")
	q.patience()
	err := q.serve()
	free() // an error response waits for the rest of the body
	code := ""
	if err != nil {
		code = q.answerError(err)
	}
	if g.opt.Access != nil {
		g.opt.Access(q.access(code))
	}
}

// maxSilence is how long a client may send nothing, or take nothing, within a
// request.
const maxSilence = time.Minute

// patience counts the client's time anew.
func (q *request) patience() {
	c := http.NewResponseController(q.w)
	until := time.Now().Add(maxSilence)
	// A connection without deadlines, as in tests, has no clients to wait for.
	_ = c.SetReadDeadline(until)
	_ = c.SetWriteDeadline(until)
}

func (q *request) access(code string) Access {
	a := Access{
		Time: q.now, Remote: q.remote(), ID: q.id, Bucket: q.bucket, Key: q.key, Method: q.r.Method, URI: unsigned(q.r.RequestURI),
		Status: q.w.Status, Code: code, Sent: q.w.Sent, Size: q.size, Took: time.Since(q.now), Referer: unsigned(q.r.Referer()),
		UserAgent: q.r.UserAgent(), Version: q.query.Get("versionId"), Host: q.r.Host, SigKind: q.signed.kind, SigHow: q.signed.how, Operation: "Unknown",
	}
	if q.op != nil {
		a.Operation = q.op.name
	}
	if q.user != nil {
		a.User = q.user.ID
	}
	return a
}

// unsigned blots out what makes a presigned URL good, for a log must let nobody
// repeat the request.
func unsigned(uri string) string {
	path, query, _ := strings.Cut(uri, "?")
	if query == "" {
		return uri
	}
	params := strings.Split(query, "&")
	for i, param := range params {
		name, _, _ := strings.Cut(param, "=")
		plain, err := url.QueryUnescape(name)
		if err != nil {
			plain = name
		}
		// "amp;" remains from a link that was escaped for HTML once too often.
		switch strings.TrimPrefix(strings.ToLower(plain), "amp;") {
		case "signature", "x-amz-signature", "x-amz-security-token", "temp_url_sig", "x-auth-token":
			params[i] = name + "=..."
		}
	}
	return path + "?" + strings.Join(params, "&")
}

func (q *request) remote() string {
	host, _, err := net.SplitHostPort(q.r.RemoteAddr)
	if err != nil {
		return q.r.RemoteAddr
	}
	return host
}

// hostBucket is the bucket that a virtual-host style request names.
func (g *Gateway) hostBucket(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	for _, d := range g.opt.Domains {
		if b, ok := strings.CutSuffix(host, "."+d); ok && b != "" {
			return b
		}
	}
	return ""
}

// serve finds out what a request wants, and of whom it is, and does it.
func (q *request) serve() (err error) {
	q.query, err = url.ParseQuery(q.r.URL.RawQuery)
	if err != nil {
		return objects.Fail("InvalidURI")
	}
	if served, err := q.serveSwift(); served {
		return err
	}
	path := strings.TrimPrefix(q.r.URL.Path, "/")
	if q.bucket = q.g.hostBucket(q.r.Host); q.bucket != "" {
		q.key = path
	} else {
		q.bucket, q.key, _ = strings.Cut(path, "/")
	}
	switch {
	case !utf8.ValidString(q.bucket) || !utf8.ValidString(q.key):
		return objects.FailWith("InvalidURI", "Couldn't parse the specified URI.")
	case len(q.key) > objects.MaxKey:
		return objects.Fail("KeyTooLongError")
	}
	if q.r.Method == http.MethodOptions {
		return q.preflight()
	}
	q.op = findOperation(q)
	if q.op == nil {
		return objects.Fail("MethodNotAllowed")
	}
	if q.op.name == "PostObject" {
		return q.op.do(q) // the form says whose it is
	}
	if q.signed, err = q.g.authenticate(q.ctx, q.r, q.query, q.now); err != nil {
		return err
	}
	q.user = q.signed.user
	if q.op.do == nil {
		return objects.Fail("NotImplemented")
	}
	if err := q.enter(); err != nil {
		return err
	}
	return q.op.do(q)
}

// caller describes the request to the object layer.
func (q *request) caller() objects.Caller {
	return objects.Caller{Store: q.g.store, Ctx: q.ctx, User: q.user, Now: q.now, Progress: q.patience, Facts: objects.Facts{
		Header: q.r.Header, Query: q.query, Remote: q.remote(), Secure: q.r.TLS != nil, SigKind: q.signed.kind, SigHow: q.signed.how,
	}}
}

// serveSwift passes a request to the Swift API, unless it is signed or addressed for S3.
func (q *request) serveSwift() (served bool, err error) {
	presigned := q.query.Has("X-Amz-Algorithm") || q.query.Has("X-Amz-Signature") || q.query.Has("AWSAccessKeyId")
	if q.r.Header.Get("Authorization") != "" || presigned || q.g.hostBucket(q.r.Host) != "" {
		return false, nil
	}
	done, err := swiftapi.Serve(q.w, q.r, q.id, q.caller())
	if q.swift = done != nil; q.swift {
		q.op, q.bucket, q.key, q.size = &operation{name: done.Operation}, done.Path.Container, done.Path.Object, done.Size
		q.user, q.signed = done.User, signed{kind: done.Facts.SigKind, how: done.Facts.SigHow}
	}
	return q.swift, err
}

// enter opens the request's bucket and checks the permission that the operation needs on it.
func (q *request) enter() (err error) {
	if err := q.caller().Admit(); err != nil || q.bucket == "" || q.op.name == "CreateBucket" {
		return err
	}
	if q.b, err = q.caller().Open(q.bucket, q.r.Method == http.MethodGet || q.r.Method == http.MethodHead); err != nil {
		return err
	}
	q.corsHeaders()
	if want := q.r.Header.Get("X-Amz-Expected-Bucket-Owner"); want != "" && want != q.b.Rec.Owner {
		return objects.Fail("AccessDenied")
	}
	if q.op.perm != "" {
		return q.b.MayBucket(q.op.action, q.op.perm)
	}
	return nil
}

// answerError tells a failure, and returns its code.
func (q *request) answerError(err error) string {
	e := objects.ToError(err)
	if q.hungUp(err) {
		q.g.log.Debug("an S3 client closed its connection", "id", q.id, "method", q.r.Method, "bucket", q.bucket, "key", q.key, "err", err)
		e = objects.Fail("ClientClosedRequest")
	}
	if q.swift {
		e = swiftapi.Translate(e)
	}
	if e.Status >= 500 && e.Code != "NotImplemented" && e.Code != "SlowDown" {
		q.g.log.Error("an S3 request failed", "id", q.id, "method", q.r.Method, "bucket", q.bucket, "key", q.key, "err", err)
	}
	if q.w.Status != 0 { // too late: who reads sees the connection end early
		if q.ctx.Err() == nil {
			panic(http.ErrAbortHandler)
		}
		return e.Code
	}
	for k, v := range e.Headers {
		q.w.Header().Set(k, v)
	}
	// What is left of a body would be taken for the next request. A client that
	// asked first is not to send it at all.
	switch {
	case q.r.Header.Get("Expect") != "", e.Code == "BadDigest", e.Code == "IncompleteBody", e.Code == "SlowDown", e.Code == "EntityTooLarge",
		e.Code == "MissingContentLength":
		q.w.Header().Set("Connection", "close")
	case q.r.ContentLength != 0 && e.Status != http.StatusNotModified:
		if n, _ := io.CopyN(io.Discard, q.r.Body, maxDrain); n == maxDrain {
			q.w.Header().Set("Connection", "close")
		}
	}
	if q.r.Method == http.MethodHead || e.Status == http.StatusNotModified {
		q.w.WriteHeader(e.Status)
		return e.Code
	}
	if q.swift {
		swiftapi.SendError(q.w, e)
		return e.Code
	}
	q.answerXML(e.Status, &errorXML{
		Code: e.Code, Message: e.Message, BucketName: q.bucket, Key: q.key, Resource: q.r.URL.Path, RequestId: q.id, HostId: q.id,
	})
	return e.Code
}

// maxDrain is how much of a body nobody wants is read, in bytes.
const maxDrain = 256 << 10

// answerXML sends a document.
func (q *request) answerXML(status int, v any) error {
	body, err := xml.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	body = append([]byte(xml.Header), body...)
	q.w.Header().Set("Content-Type", "application/xml")
	q.w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	q.w.WriteHeader(status)
	_, err = q.w.Write(body)
	return err
}

// done answers without a body.
func (q *request) done(status int) error {
	if status != http.StatusNoContent {
		q.w.Header().Set("Content-Length", "0")
	}
	q.w.WriteHeader(status)
	return nil
}

const xmlns = "http://s3.amazonaws.com/doc/2006-03-01/"

// maxDocument is how large a document in a request may be, in bytes.
const maxDocument = 2 << 20

// document reads the body of a request that is XML or JSON.
func (q *request) document() ([]byte, error) {
	body, err := q.openBody()
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(budget.Document(q.ctx, io.LimitReader(body, maxDocument+1)))
	if err != nil {
		return nil, objects.ReadFailure(err)
	}
	if len(b) > maxDocument {
		return nil, objects.FailWith("MalformedXML", "The document is too large.")
	}
	return b, body.finish()
}

// parseXML decodes the body, which must be one element. encoding/xml knows no
// entities but the standard ones, so that none expands.
func (q *request) parseXML(v any) error {
	b, err := q.document()
	if err != nil {
		return err
	}
	return decodeXML(q.ctx, b, maxEntries, v)
}

func unmarshalXML(b []byte, v any) error {
	if err := xml.Unmarshal(b, v); err != nil {
		return objects.Fail("MalformedXML")
	}
	return nil
}

// Bind binds the users' unbound grants, and all unbound bucket records, to the
// directories that now have their names. A grant on a missing directory becomes stale.
func (g *Gateway) Bind(ctx context.Context, users []*objects.User) error {
	return g.store.BindAll(ctx, users)
}
