package auth

import (
	"cmp"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"time"
)

// A Refusal is a series of refused logins with the same name, address, protocol and reason.
type Refusal struct {
	User    string     `json:"user"` // as the client has sent it; long names are cut off
	Address netip.Addr `json:"address,omitzero"`
	// Reason is a reason in docs/reference/logs.md, or "disabled", "expired", "throttled",
	// "oauth", "not-authorized" or ReasonUnavailable.
	Reason   string    `json:"reason"`
	Count    int       `json:"count"`
	Last     time.Time `json:"last"`
	Node     string    `json:"node,omitempty"`
	Protocol string    `json:"protocol,omitempty"`
	// Text is the answer of the server or source that has refused the last login, or the error for
	// ReasonUnavailable.
	Text string `json:"text,omitempty"`
}

// ReasonUnavailable is the Reason of a login that could not be checked or completed.
const ReasonUnavailable = "unavailable"

// maxRefusalText limits Refusal.Text, in bytes.
const maxRefusalText = 400

// maxRefusals is the largest number of results of Refusals.
const maxRefusals = 1000

type refusalKey struct {
	user     string
	address  netip.Addr
	protocol string
	reason   string
}

// refusals has the latest refused logins.
type refusals struct {
	mu    sync.Mutex
	table *table[refusalKey, Refusal]
}

// add records a login that has failed with err.
func (r *refusals) add(c Credentials, address netip.Addr, reason string, err error) {
	text := refusalText(reason, err)
	if secret := c.Password + c.Token; secret != "" { // a server may quote it
		text = strings.ReplaceAll(text, secret, "***")
	}
	text = strings.Clone(text[:min(len(text), maxRefusalText)])

	r.mu.Lock()
	defer r.mu.Unlock()
	user := shorten(c.User)
	protocol := cmp.Or(c.Protocol, ProtocolIMAP)
	v := r.table.at(refusalKey{user, address, protocol, reason})
	*v = Refusal{
		User:     user,
		Address:  address,
		Reason:   reason,
		Count:    v.Count + 1,
		Last:     time.Now(),
		Protocol: protocol,
		Text:     text,
	}
}

func refusalText(reason string, err error) string {
	if answer, ok := errors.AsType[ServerAnswer](err); ok {
		return answer.ServerText()
	}
	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		return refusal.Text
	}
	if reason == ReasonUnavailable {
		return err.Error()
	}
	return ""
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

// A ServerAnswer is an error with the answer of the server that has refused a login. The Authenticator
// keeps the answer for administrators.
type ServerAnswer interface {
	error
	ServerText() string
}
