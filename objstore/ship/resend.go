package ship

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// ResendFile, beside StateFile, exists from RequestResend until the next checkpoint is complete.
const ResendFile = "ship.resend"

// RequestResend makes the stopped shipper of dir upload the whole store when it starts.
// The shipper keeps the retained history, and still refuses a pool that is ahead of the store.
func RequestResend(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, ResendFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return f.Close()
}

func (s *Shipper) resendRequested() bool {
	_, err := os.Lstat(filepath.Join(s.opt.State.dir, ResendFile))
	return err == nil
}

func (s *Shipper) endResend() {
	if err := os.Remove(filepath.Join(s.opt.State.dir, ResendFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("the next start may upload the whole store again", "err", err)
	}
}
