package health

import (
	"context"
	"regexp"
	"slices"
	"strconv"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
)

// NameAccounts replaces the inode numbers in QUOTA_NEARFULL and RESTORE_UNFINISHED with the paths that it can look up.
func NameAccounts(ctx context.Context, st *mon.Status, tree objstore.Tree) {
	name := func(phrase string) string {
		ino, _ := strconv.ParseUint(withInode.FindStringSubmatch(phrase)[1], 10, 64) // the lookup then fails
		if path, err := objstore.DirPath(objstore.WithPeek(ctx), tree, objstore.Ino(ino)); err == nil {
			return terminal.Quote(path)
		}
		return phrase
	}
	for _, c := range st.Checks {
		for i := 0; i < len(c.Detail) && listsAccounts(c); i++ {
			c.Detail[i] = withInode.ReplaceAllStringFunc(c.Detail[i], name)
		}
	}
}

var withInode = regexp.MustCompile(`with inode (\d+)`)

// ListsAccounts reports whether NameAccounts has work to do.
func ListsAccounts(st *mon.Status) bool { return slices.ContainsFunc(st.Checks, listsAccounts) }

func listsAccounts(c mon.HealthCheck) bool {
	return c.Code == string(healthcode.QuotaNearFull) || c.Code == string(healthcode.RestoreUnfinished)
}
