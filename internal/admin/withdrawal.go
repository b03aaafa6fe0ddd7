package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
)

// A Withdrawal describes the risk of draining a server of a pool, or of marking it as down.
type Withdrawal struct {
	// Warning is set if no server that would take its users is sound. It is empty for the last server of a pool.
	Warning string `json:"warning,omitempty"`
}

// GetWithdrawal returns the Withdrawal of a server.
type GetWithdrawal struct {
	Server string `json:"server"` // as in ChangeServer
}

func (o GetWithdrawal) do(ctx context.Context, s *Service) (Withdrawal, error) {
	d, err := s.director()
	if err != nil {
		return Withdrawal{}, err
	}
	return d.Withdrawal(ctx, o.Server)
}

// Withdrawal returns the Withdrawal of the server with a name (UPSTREAM/ADDRESS).
func (s Servers) Withdrawal(name string) Withdrawal {
	successors := s.successorsOf(name)
	isReachable := func(server UpstreamServer) bool { return len(server.Failing) == 0 || server.Hanging }
	if !slices.ContainsFunc(successors, isReachable) { // ChangeServer.UnlessLast guards the last server
		return Withdrawal{}
	}
	var faults []string
	for _, other := range successors {
		fault := other.faultAsSuccessor()
		if fault == "" {
			return Withdrawal{}
		}
		faults = append(faults, other.Upstream+"/"+other.Address+" "+fault)
	}
	return Withdrawal{Warning: "No other backend can serve the users of " + name + " properly: " + display.Enumerate(faults) + "."}
}

// successorsOf returns the servers that would take the users of a server. It is empty if that is down already.
func (s Servers) successorsOf(name string) (list []UpstreamServer) {
	pool, address, _ := strings.Cut(name, "/")
	for _, server := range s.Servers {
		switch {
		case server.Upstream != pool || !server.Pool:
		case server.Address == address && server.State == "down":
			return nil
		case server.Address != address && server.State == "up":
			list = append(list, server)
		}
	}
	if slices.ContainsFunc(list, func(server UpstreamServer) bool { return server.Weight > 0 }) {
		list = slices.DeleteFunc(list, func(server UpstreamServer) bool { return server.Weight == 0 })
	}
	return list
}

// faultAsSuccessor returns words that follow the server's name, or "" if further users can log in and get mail there.
func (u UpstreamServer) faultAsSuccessor() string {
	switch {
	case u.Hanging:
		return "hangs"
	case len(u.Failing) > 0:
		return "is unreachable"
	}
	for _, p := range u.Problems {
		switch {
		case p.Service == "lmtp":
			return "takes no mail (LMTP is " + p.State + ")"
		case p.Service == "imap" || p.Service == "imap commands":
			return "is " + p.State
		}
	}
	return ""
}
