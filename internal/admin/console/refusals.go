package console

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
)

// maxRefusals is the largest number of refused logins on a page.
const maxRefusals = 20

// refusals returns the latest refused logins with certain names, and the nodes that did not answer.
func (v *request) refusals(with func(name string) bool) ([]auth.Refusal, []string, error) {
	list, unanswered, err := v.o.Admin.Refusals(v.r.Context())
	list = slices.DeleteFunc(list, func(r auth.Refusal) bool { return !with(r.User) })
	slices.SortFunc(list, func(a, b auth.Refusal) int { return b.Last.Compare(a.Last) })
	return list[:min(len(list), maxRefusals)], unanswered, err
}

// lockouts returns the present delays of a user's logins, as sentences.
func (v *request) lockouts(user string) (list []string, err error) {
	locked, err := v.do(admin.ListLockouts{User: user})
	for _, l := range locked.Lockouts {
		where := "new addresses"
		if l.Address.IsValid() {
			where = strings.TrimSuffix(l.Address.String(), "/32")
		}
		if l.Node != "" {
			where += " on " + l.Node
		}
		list = append(list, "After wrong passwords, logins from "+where+" have to wait for "+ago(l.Wait)+".")
	}
	return list, err
}
