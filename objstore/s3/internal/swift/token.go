package swift

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const tokenPrefix = "AUTH_tk"

// Token is a stateless credential: an access key and an expiry time, signed with the
// key's secret. Its text is "AUTH_tk" KEY "~" EXPIRES "~" MAC.
type Token struct {
	AccessKey string
	Expires   time.Time
	mac       string
}

// NewToken signs a token. holder identifies the key's user, so that the token is
// useless if the key is later given to another user.
func NewToken(accessKey, secret, holder string, expires time.Time) Token {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(fmt.Appendf(nil, "pillarbox swift token 1\n%q\n%q\n%d", accessKey, holder, expires.Unix()))
	return Token{accessKey, time.Unix(expires.Unix(), 0), base64.RawURLEncoding.EncodeToString(mac.Sum(nil))}
}

// Text returns the token as clients send it.
func (t Token) Text() string {
	return fmt.Sprintf("%s%s~%d~%s", tokenPrefix, t.AccessKey, t.Expires.Unix(), t.mac)
}

// ParseToken splits a token without verifying it.
func ParseToken(s string) (Token, error) {
	rest, ok := strings.CutPrefix(s, tokenPrefix)
	if fields := strings.Split(rest, "~"); ok && len(fields) == 3 {
		if seconds, err := strconv.ParseUint(fields[1], 10, 40); err == nil {
			return Token{fields[0], time.Unix(int64(seconds), 0), fields[2]}, nil
		}
	}
	return Token{}, errors.New("the token is malformed")
}

// Valid reports whether the token was signed with secret for holder and has not expired.
func (t Token) Valid(secret, holder string, now time.Time) bool {
	return hmac.Equal([]byte(t.mac), []byte(NewToken(t.AccessKey, secret, holder, t.Expires).mac)) && now.Before(t.Expires)
}
