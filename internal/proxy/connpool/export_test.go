package connpool

import "github.com/starling-mail/starling/internal/proxy/imapclient"

// HasPassword reports whether the account keeps credentials.
func (a *Account) HasPassword() bool { return !a.Credentials().Equal(imapclient.Auth{}) }

// QueuedLogins returns the number of logins that wait for their turn.
func (s *Server) QueuedLogins() int {
	s.policy.mu.Lock()
	defer s.policy.mu.Unlock()
	return len(s.policy.waiting)
}
