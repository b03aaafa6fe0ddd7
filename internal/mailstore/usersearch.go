package mailstore

import (
	"cmp"
	"slices"

	"github.com/starling-mail/starling/internal/base/searchform"
)

// A UserOrder is the order of a UserSearch. Users who are equal in it are sorted by name.
type UserOrder int

// The values of UserOrder.
const (
	ByName      UserOrder = iota // alphabetically, with accented letters among the plain ones
	ByStorage                    // the largest account first
	ByLastLogin                  // the latest login first
)

// A UserSearch selects the users with a name or an alias that contains all words.
type UserSearch struct {
	Words []string // results of searchform.Of; none: all users
	Order UserOrder
	Limit int // the maximum number of users in the result; positive
}

// A UserMatch is a user whom a UserSearch has found.
type UserMatch struct {
	Name string
	Rank int64 // by the search's order: the bytes of mail, the Unix time of the login, or 0
}

// UserMatches are the result of a UserSearch.
type UserMatches struct {
	First []UserMatch // at most UserSearch.Limit, in order
	Total int
}

// A UserRanking keeps the first of any number of matches. Its memory depends only on the limit.
type UserRanking struct {
	Limit int
	list  []rankedUser
}

type rankedUser struct {
	UserMatch
	form string // of the name
}

// Add adds a match. Equal matches count as one.
func (r *UserRanking) Add(m UserMatch) {
	r.list = append(r.list, rankedUser{m, searchform.Of(m.Name)})
	if len(r.list)/2 > r.Limit {
		r.trim()
	}
}

func (r *UserRanking) trim() {
	slices.SortFunc(r.list, func(a, b rankedUser) int {
		return cmp.Or(cmp.Compare(b.Rank, a.Rank), cmp.Compare(a.form, b.form), cmp.Compare(a.Name, b.Name))
	})
	r.list = slices.Compact(r.list)
	r.list = r.list[:min(len(r.list), r.Limit)]
}

// First returns the first matches, in order.
func (r *UserRanking) First() []UserMatch {
	r.trim()
	var first []UserMatch
	for _, u := range r.list {
		first = append(first, u.UserMatch)
	}
	return first
}
