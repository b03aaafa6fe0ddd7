package console

import (
	"net/url"
	"strconv"
)

// A pager leads to the neighbors of one page of a list.
type pager struct {
	Page, Pages    int    // Page counts from 1
	Previous, Next string // their paths; empty: none
}

// paginate returns the requested page of a list, or the nearest one. The links have path and query.
func paginate[T any](list []T, perPage int, requested, path string, query url.Values) ([]T, pager) {
	p := newPager(len(list), perPage, requested, path, query)
	rest := list[(p.Page-1)*perPage:]
	return rest[:min(len(rest), perPage)], p
}

// newPager is paginate for a list of which only the length is at hand.
func newPager(length, perPage int, requested, path string, query url.Values) pager {
	link := func(page int) string {
		query.Set("page", strconv.Itoa(page))
		return path + "?" + query.Encode()
	}
	p := pager{Pages: max(1, (length+perPage-1)/perPage)}
	number, _ := strconv.Atoi(requested) // 0 is the first page
	p.Page = min(max(number, 1), p.Pages)
	if p.Page > 1 {
		p.Previous = link(p.Page - 1)
	}
	if p.Page < p.Pages {
		p.Next = link(p.Page + 1)
	}
	return p
}
