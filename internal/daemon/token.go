package daemon

import (
	"io"
	"os"

	"pillarbox/mon/pki"
	"pillarbox/objstore/fault"
)

// maxTokenSize bounds what is read from a token file.
const maxTokenSize = 64 << 10

// JoinToken says where a daemon finds its token. It is read only on the first start.
type JoinToken struct {
	Text string // takes precedence
	File string
}

func (t JoinToken) missing() bool { return t == JoinToken{} }

func (t JoinToken) read() (pki.Token, error) {
	if t.Text != "" {
		token, err := pki.ParseToken(t.Text)
		if err != nil {
			return token, fault.Usage.Errorf("%w", err)
		}
		return token, nil
	}
	f, err := os.Open(t.File)
	if err != nil {
		return pki.Token{}, fault.Usage.Errorf("the data directory has not joined a cluster, and --token-file cannot be read: %w", err)
	}
	defer func() { _ = f.Close() }()
	var token pki.Token
	text, err := io.ReadAll(io.LimitReader(f, maxTokenSize))
	if err == nil {
		token, err = pki.ParseToken(string(text))
	}
	if err != nil {
		return token, fault.Usage.Errorf("--token-file %s: %w", t.File, err)
	}
	return token, nil
}
