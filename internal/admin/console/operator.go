package console

import "github.com/starling-mail/starling/mailbox"

// SetOperator gives Options.Operator, which must be set, a new password. All logins end, also those
// whose old password is just being verified.
func (s *Server) SetOperator(user mailbox.User) {
	o := s.logins.users.(*operator)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.user = user
}
