package admin

import (
	"context"
	"net/netip"

	"github.com/starling-mail/starling/mailbox"
)

// Unlock makes all nodes forget the wrong passwords of a user, those from an address, or both. The error
// is of kind Cannot if no server is running.
type Unlock struct {
	User    string `json:"user,omitempty" log:"user"`       // a name or alias
	Address string `json:"address,omitempty" log:"address"` // an IP address or a network
}

// Unlocked is the answer of Unlock.
type Unlocked struct {
	Nodes int `json:"nodes"` // number of nodes that had such wrong passwords
	// StillThrottled has the addresses at which the user has tried to log in, and which remain
	// throttled for all users.
	StillThrottled []netip.Prefix `json:"still_throttled,omitempty"`
	// Unanswered has the nodes that keep the throttle, because they are unreachable or too old.
	Unanswered []string `json:"unanswered,omitempty"`
}

func (o Unlock) do(ctx context.Context, s *Service) (Unlocked, error) {
	const op = "unlock"
	if o == (Unlock{}) {
		return Unlocked{}, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "a user or an address is required"}
	}
	if s.Clients == nil {
		return Unlocked{}, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "no server is running here"}
	}
	which, err := s.selection(ctx, Selection{User: o.User, Address: o.Address})
	if err != nil {
		return Unlocked{}, err
	}
	return s.Clients.Unlock(ctx, which)
}
