package dashboard

import (
	"net/url"
	"strconv"
)

const pageSize = 50

// pager describes one page of a long list. Its links are empty at the ends.
type pager struct {
	First, Last, Total uint64 // counted from 1
	Previous, Next     string
}

// paginate returns the page that the URL's parameter "page" selects, or the nearest one.
func paginate[T any](list []T, at *url.URL) ([]T, pager) {
	query := at.Query()
	pages := (len(list) + pageSize - 1) / pageSize
	n, _ := strconv.Atoi(query.Get("page"))
	n = max(1, min(n, pages))
	link := func(n int) string {
		if n < 1 || n > pages {
			return ""
		}
		query.Set("page", strconv.Itoa(n))
		return at.Path + "?" + query.Encode()
	}
	from, to := (n-1)*pageSize, min(n*pageSize, len(list))
	return list[from:to], pager{uint64(from + 1), uint64(to), uint64(len(list)), link(n - 1), link(n + 1)}
}
