package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// post sends a message as JSON. Chat services show only its text, so that includes the subject.
func post(ctx context.Context, to Destination, m message) error {
	m.Text = m.Subject + "\n\n" + m.Text
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return request(ctx, http.MethodPost, to, body)
}

func sendHeartbeat(ctx context.Context, to Destination) error {
	if to == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if err := request(ctx, http.MethodGet, to, nil); err != nil {
		return fmt.Errorf("send the heartbeat to %s: %w", to, err)
	}
	return nil
}

// request avoids http.Client, which quotes the URL in errors, and would take a redirect to a login page for success.
func request(ctx context.Context, method string, to Destination, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, method, string(to), bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL is invalid")
	}
	req.Close = true
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if user := req.URL.User; user != nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return err
	}
	_ = res.Body.Close() // only the status matters
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("the server responded with %d %s", res.StatusCode, http.StatusText(res.StatusCode))
	}
	return nil
}
