package connpool

import "github.com/starling-mail/starling/mailstore/upstream/conn"

// HasPassword reports whether the account keeps credentials.
func (a *Account) HasPassword() bool { return !a.Credentials().Equal(conn.Auth{}) }

// SlotsTaken returns the number of slots for background logins that are in use.
func (s *Server) SlotsTaken() int { return len(s.slots) }
