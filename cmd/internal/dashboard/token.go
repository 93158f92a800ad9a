package dashboard

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
)

const minToken, maxToken = 20, 1024

// loadToken reads the login token. It creates the file if that does not exist.
func loadToken(file string) (string, error) {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		token := rand.Text()
		if err := durable.Replace(file, []byte(token+"\n")); err != nil {
			return "", fmt.Errorf("create the login token: %w", err)
		}
		return token, nil
	case err != nil:
		return "", fmt.Errorf("read the login token: %w", err)
	case !info.Mode().IsRegular() || info.Size() > maxToken:
		return "", fault.Usage.Errorf("token file %s must be a regular file of at most %d bytes", file, maxToken)
	case info.Mode().Perm()&0o077 != 0:
		return "", fault.Usage.Errorf("token file %s is open to other users (mode %04o); run chmod 600 on it", file, info.Mode().Perm())
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read the login token: %w", err)
	}
	token := strings.TrimSpace(string(data))
	if len(token) < minToken || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", fault.Usage.Errorf("token file %s must hold one line of at least %d ASCII characters; remove the file to get a random token", file, minToken)
	}
	return token, nil
}
