package dropboxpool

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// transport makes the SDK's requests with a token, and with a new one if that has ended. An answer that is no
// success is an error here already: the SDK's lack what the store says of when to ask again.
type transport struct {
	client *http.Client
	tokens tokens
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	var body []byte
	if req.Body != nil {
		defer req.Body.Close()
		var err error
		if body, err = io.ReadAll(req.Body); err != nil {
			return nil, fmt.Errorf("%w: %w", objstore.Invalid, err)
		}
	}
	for again := false; ; again = true {
		token, err := t.tokens.get(req.Context())
		if err != nil {
			return nil, err
		}
		try := req.Clone(req.Context())
		try.Body, try.ContentLength, try.GetBody = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
		try.Header.Set("Authorization", "Bearer "+token)
		res, err := t.client.Do(try)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", objstore.Unavailable, err)
		}
		if res.StatusCode < 300 {
			return res, nil
		}
		said, _ := io.ReadAll(io.LimitReader(res.Body, 4096))
		res.Body.Close()
		if res.StatusCode == http.StatusUnauthorized && !again && t.tokens.drop(token) {
			continue
		}
		return nil, failed(res, said)
	}
}

// failed is what an answer that is no success means. 409 is of one operation, and
// its summary says what is the matter.
func failed(res *http.Response, said []byte) error {
	var answer struct {
		Summary string `json:"error_summary"`
	}
	if err := json.Unmarshal(said, &answer); err != nil || answer.Summary == "" {
		return pool.ResponseError(res.StatusCode, res.Header, false, errors.New(res.Status))
	}
	err := fmt.Errorf("status %d, %q", res.StatusCode, answer.Summary)
	if res.StatusCode != http.StatusConflict {
		return pool.ResponseError(res.StatusCode, res.Header, false, err)
	}
	switch has := func(part string) bool { return strings.Contains(answer.Summary, part) }; {
	case has("not_found"), has("not_file"):
		return fmt.Errorf("%w: %w", objstore.NotFound, err)
	case has("too_many_write_operations"), has("too_many_requests"):
		return &pool.Throttled{After: pool.RetryAfter(res.Header), Err: err}
	case has("insufficient_space"):
		return fmt.Errorf("%w: %w", objstore.NoSpace, err)
	case has("no_write_permission"), has("restricted_content"), has("disallowed_name"), has("malformed_path"):
		return fmt.Errorf("%w: %w", objstore.NotPermitted, err)
	}
	return fmt.Errorf("%w: %w", objstore.Unavailable, err)
}
