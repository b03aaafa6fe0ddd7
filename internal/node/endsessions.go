package node

import (
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// kick is the urgent end of clients on this node. It returns their number.
func (s *Server) kick(which imapserver.Selection) int {
	ended := s.clients.End(which)
	wholeUser := which == imapserver.Selection{User: which.User}
	if wholeUser && s.director != nil {
		s.director.Kick(which.User, frontend.Kicked)
	}
	return ended
}

// logOutMoved is the planned end for a user whom an administrator has given another backend.
func (s *Server) logOutMoved(user string) {
	s.forgetLogins(user) // first, since clients reconnect immediately
	plan := ending.NewPlan(ending.BackendMove, ending.Options{
		Reason: frontend.Moved,
		Grace:  s.config.Load().Server.GracePeriod,
		Log:    s.log,
	})
	s.imap.EndBy(plan, func(name string, _ mailbox.AccountID) bool { return name == user })
	s.passthrough.LogOut(func(session *passthrough.Session) bool {
		return session.User == user && s.proxy.Displaced(session)
	})
	if s.upstreams != nil {
		s.upstreams.Relocate(user)
	}
}

// endStorageSessions adds an account's POP3 and ManageSieve sessions to a planned end.
func (n *clusterStage) endStorageSessions(account mailbox.AccountID, plan *ending.Plan) {
	s := n.server.Load()
	if s == nil {
		return // there are none yet
	}
	usesStorage := func(session *passthrough.Session) bool {
		return session.Account == account && session.Service != passthrough.Submission
	}
	for _, session := range s.passthrough.Sessions(usesStorage) {
		session.EndBy(plan)
	}
}

// logOutWatches makes the watches of an account log in again.
func (n *clusterStage) logOutWatches(account mailbox.AccountID) {
	if s := n.server.Load(); s != nil {
		s.watches.LogOut(account)
	}
}
