package connpool

import (
	"context"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// HasPassword reports whether the account keeps credentials.
func (a *Account) HasPassword() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.credentials) > 0
}

// IsHeld reports whether the account with this name is in use.
func (s *Server) IsHeld(name string) bool { return s.find(name) != nil }

// QueuedLogins returns the number of logins that wait for their turn.
func (s *Server) QueuedLogins() int {
	s.policy.mu.Lock()
	defer s.policy.mu.Unlock()
	return len(s.policy.waiting)
}

// ConnectInBackground is Connect for a request for which no client waits.
func (s *Server) ConnectInBackground(ctx context.Context, name string, l Login) (*imapclient.Conn, error) {
	return s.connect(ctx, &attempt{account: name, auth: l.pool(), login: l, hurry: make(chan struct{})})
}
