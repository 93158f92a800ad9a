package health

import (
	"context"
	"slices"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
)

// NameQuotas replaces the inode numbers in QUOTA_NEARFULL with the paths that it can look up.
func NameQuotas(ctx context.Context, st *mon.Status, tree objstore.Tree) {
	i := slices.IndexFunc(st.Checks, func(c mon.HealthCheck) bool { return c.Code == string(healthcode.QuotaNearFull) })
	if i < 0 {
		return
	}
	var lines []string
	for _, q := range st.NearQuotas {
		name := ""
		if path, err := objstore.DirPath(objstore.WithPeek(ctx), tree, q.Dir); err == nil {
			name = terminal.Quote(path)
		}
		lines = append(lines, q.Describe(name))
	}
	st.Checks[i].Detail = lines
}
