// Package api serves the JSON API that apiv1/openapi.yaml describes. It only translates: package desk decides and acts.
//
// It takes a token from the Authorization header, and never from a cookie, so another site cannot use a browser's login.
package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"pillarbox/cmd/internal/dashboard/api/apiv1"
	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/access"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Prefix begins the path of every route.
const Prefix = "/api/v1"

const maxBody = 64 << 10

// Server implements apiv1.ServerInterface.
type Server struct {
	Desk   *desk.Desk
	Tokens *access.Authenticator
	Health func(access.Grant) apiv1.Health
	Log    *slog.Logger
}

// Handler serves the paths below /api/.
func (s Server) Handler() http.Handler {
	refuse := func(w http.ResponseWriter, r *http.Request, err error) {
		s.serve(w, r, func(desk.Caller) (reply, error) { return reply{}, err })
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, r, objstore.NotFound.Errorf("the API has no route %s %q; see %s/openapi.yaml", r.Method, r.URL.Path, Prefix))
	})
	routes := apiv1.HandlerWithOptions(s, apiv1.StdHTTPServerOptions{
		BaseURL: Prefix, BaseRouter: mux,
		ErrorHandlerFunc: func(w http.ResponseWriter, r *http.Request, err error) { refuse(w, r, fault.Usage.Errorf("%w", err)) },
	})
	return http.MaxBytesHandler(routes, maxBody)
}

// reply is a response. Its body is nil, an http.HandlerFunc, or a type of package apiv1.
type reply struct {
	status int
	body   any
}

func ok(body any) reply { return reply{http.StatusOK, body} }

// serve is the only way to a desk.Caller.
func (s Server) serve(w http.ResponseWriter, r *http.Request, handle func(desk.Caller) (reply, error)) {
	address, _, _ := net.SplitHostPort(r.RemoteAddr)
	var res reply
	grant, err := s.authenticate(r, address)
	if err == nil {
		res, err = handle(s.Desk.As(grant, address))
	}
	if err != nil {
		res = refusal(w, err)
	}
	switch body := res.body.(type) {
	case nil:
		w.WriteHeader(res.status)
	case http.HandlerFunc:
		body(w, r)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(res.status)
		// A name or a subject need not be UTF-8.
		if err := json.MarshalEncode(jsontext.NewEncoder(w, jsontext.WithIndent("  "), jsontext.AllowInvalidUTF8(true)), body, json.Deterministic(true)); err != nil {
			s.Log.Debug("cannot send a response", "err", err)
		}
	}
}

func (s Server) authenticate(r *http.Request, address string) (access.Grant, error) {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return access.Grant{}, errNoToken{}
	}
	grant, err := s.Tokens.Check(r.Context(), access.Hash(strings.TrimSpace(secret)), address)
	if errors.Is(err, access.ErrBadToken) {
		s.Log.Warn("request with a wrong token", "from", address)
	}
	return grant, err
}

type errNoToken struct{}

func (errNoToken) Error() string { return "the request needs the header 'Authorization: Bearer TOKEN'" }
func (errNoToken) Unwrap() error { return access.ErrBadToken }

func refusal(w http.ResponseWriter, err error) reply {
	status, code := desk.Classify(err)
	body := apiv1.Error{Code: apiv1.ErrorCode(code), Message: err.Error()}
	switch body.Code {
	case apiv1.ErrorCodeUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case apiv1.ErrorCodeTooManyRequests, apiv1.ErrorCodeUnavailable:
		w.Header().Set("Retry-After", "2")
	case apiv1.ErrorCodeNeedsConfirmation:
		body.Message += "; to do it anyway, repeat the request with confirm set to true"
	}
	return reply{status, body}
}

// serveBody is serve for a request with a body. An empty body stands for {}. A mistyped member must not be ignored.
func serveBody[T any](s Server, w http.ResponseWriter, r *http.Request, handle func(desk.Caller, T) (reply, error)) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		var body T
		data, err := io.ReadAll(r.Body)
		if err == nil && len(data) > 0 {
			err = json.Unmarshal(data, &body, json.RejectUnknownMembers(true))
		}
		if err != nil {
			return reply{}, fault.Usage.Errorf("the request's body: %w", err)
		}
		return handle(c, body)
	})
}

// valueOf returns the zero value for an absent member.
func valueOf[T any](member *T) (value T) {
	if member != nil {
		return *member
	}
	return value
}

// unlessZero is the reverse of valueOf.
func unlessZero[T comparable](value T) *T {
	if value == *new(T) {
		return nil
	}
	return &value
}

func convert[From, To any](list []From, fn func(From) To) []To {
	converted := make([]To, len(list))
	for i, item := range list {
		converted[i] = fn(item)
	}
	return converted
}

// pageOf returns the bounds of the requested part of a list.
func pageOf(length int, offset, limit *int) (from, to int, _ error) {
	size := 100
	if limit != nil {
		size = *limit
	}
	if size < 1 || size > 1000 || valueOf(offset) < 0 {
		return 0, 0, fault.Usage.Errorf("limit must be from 1 to 1000, and offset must not be negative")
	}
	from = min(valueOf(offset), length)
	return from, min(from+size, length), nil
}

// GetSpec implements apiv1.ServerInterface.
func (s Server) GetSpec(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, func(desk.Caller) (reply, error) {
		return ok(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/yaml")
			_, _ = w.Write(apiv1.OpenAPI) // fails only if the client has left
		})), nil
	})
}

// GetToken implements apiv1.ServerInterface.
func (s Server) GetToken(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		return ok(apiv1.Token{Name: c.Name, Role: apiv1.TokenRole(c.Role), Domains: c.Domains, Expires: timeOf(c.Expires)}), nil
	})
}

// GetHealth implements apiv1.ServerInterface.
func (s Server) GetHealth(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, func(c desk.Caller) (reply, error) { return ok(s.Health(c.Grant)), c.Allow(access.ViewHealth) })
}
