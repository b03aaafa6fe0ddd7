package auth

import (
	"net/netip"
	"sync"
	"time"
)

// A Refusal is a series of refused logins with the same name, address and reason.
type Refusal struct {
	User    string     `json:"user"` // as the client has sent it; long names are cut off
	Address netip.Addr `json:"address,omitzero"`
	// Reason is a reason in docs/reference/logs.md, or "disabled", "expired" or "throttled".
	Reason string    `json:"reason"`
	Count  int       `json:"count"`
	Last   time.Time `json:"last"`
	Node   string    `json:"node,omitempty"`
}

// maxRefusals is the largest number of results of Refusals.
const maxRefusals = 1000

type refusalKey struct {
	user    string
	address netip.Addr
	reason  string
}

// refusals has the latest refused logins.
type refusals struct {
	mu    sync.Mutex
	table *table[refusalKey, Refusal]
}

func (r *refusals) add(user string, address netip.Addr, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	user = shorten(user)
	v := r.table.at(refusalKey{user, address, reason})
	*v = Refusal{User: user, Address: address, Reason: reason, Count: v.Count + 1, Last: time.Now()}
}

// Refusals returns the latest refused logins since the start of the node. The latest comes first.
func (a *Authenticator) Refusals() []Refusal {
	a.refused.mu.Lock()
	defer a.refused.mu.Unlock()
	list := make([]Refusal, 0, a.refused.table.Size())
	for _, r := range a.refused.table.All() {
		list = append(list, *r)
	}
	return list
}
