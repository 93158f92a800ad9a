package alert

import (
	"context"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"os"
	"strings"
	"time"
)

// sendTimeout bounds the delivery of one message to one destination.
const sendTimeout = 45 * time.Second

// Destination is a mail address or an HTTP URL. A URL may hold a secret, so print it only through String.
type Destination string

// ParseDestination checks a destination. Its error does not quote the text.
func ParseDestination(text string) (Destination, error) {
	if isHTTPURL(text) || isBareAddress(text) {
		return Destination(text), nil
	}
	return "", errors.New("must be a mail address such as admin@example.net, or a URL that begins with https:// or http://")
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https")
}

func isBareAddress(text string) bool {
	a, err := mail.ParseAddress(text)
	return err == nil && a.Address == text && !strings.Contains(text, "/")
}

// ReadDestinations reads a file of destinations. A word that begins with # starts a comment.
func ReadDestinations(file string) (list []Destination, _ error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		for word := range strings.FieldsSeq(line) {
			if word[0] == '#' {
				break
			}
			d, err := ParseDestination(word)
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w", file, i+1, err)
			}
			list = append(list, d)
		}
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s has no destination", file)
	}
	return list, nil
}

// IsURL tells a URL from a mail address.
func (d Destination) IsURL() bool { return strings.Contains(string(d), "://") }

// String returns a mail address, or the scheme and host of a URL.
func (d Destination) String() string {
	if !d.IsURL() {
		return string(d)
	}
	u, err := url.Parse(string(d))
	if err != nil {
		return "an invalid URL"
	}
	return u.Scheme + "://" + u.Host + "/..."
}

// send delivers a message. With direct, mail may bypass a local mail server that has failed.
func (d Destination) send(ctx context.Context, m message, direct bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if d.IsURL() {
		err = post(ctx, d, m)
	} else {
		err = sendMail(ctx, string(d), m, direct)
	}
	if err != nil {
		return fmt.Errorf("send to %s: %w", d, err)
	}
	return nil
}
