package desk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
)

// checkLinks fails if a symbolic link leads from an account out of the token's domains, also by way of another account.
// It must precede the work in which Dovecot reads or writes mail, because Dovecot follows such links.
func (c Caller) checkLinks(ctx context.Context, name account.Name) error {
	if c.WholeStore() {
		return nil
	}
	seen := map[string]bool{}
	for queue := []string{c.desk.Store.Path(name)}; len(queue) > 0; queue = queue[1:] {
		err := filepath.WalkDir(queue[0], func(path string, e fs.DirEntry, err error) error {
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return err
			case e.Type() != fs.ModeSymlink:
				return context.Cause(ctx)
			}
			target, err := c.follow(path)
			if target != "" && !seen[target] {
				seen[target], queue = true, append(queue, target)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// follow returns the target of a link, or "" if Dovecot finds no mail there.
func (c Caller) follow(link string) (string, error) {
	target, err := filepath.EvalSymlinks(link)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if below, inStore := strings.CutPrefix(target, c.desk.Store.Point+"/"); err == nil && inStore && c.Covers(below) {
		return target, nil
	}
	if info, err := os.Stat(link); err == nil && !info.IsDir() && maildir.HasRole(filepath.Base(link), maildir.Sieve) { // often a script of the host
		return "", nil
	}
	return "", fmt.Errorf("%w: the symbolic link %q does not lead into the domains of the token, so this needs a token for the whole store", access.ErrForbidden, link)
}
