package imapserver

import (
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/mailbox"
)

// LogOut ends the connections of an account whose mail must be reached in another way from now on.
// Running work may finish first.
func (s *Server) LogOut(account mailbox.AccountID) {
	plan := s.frontend.NewPlan(ending.Reload, frontend.Moved)
	for _, c := range s.connectionsOf(account) {
		if !c.work.Planned() {
			c.EndBy(plan)
		}
	}
}
