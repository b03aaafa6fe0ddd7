package health

import "time"

// An Operation is something that can fail while the rest of a server works: on a full disk, all reading
// still succeeds. It is the name of a Service or of an IMAP command, or one of the constants. Nodes send
// it to each other.
type Operation string

// The operations that are neither a service nor a command.
const (
	Download      Operation = "download" // a FETCH of a message's content
	PasswordLogin Operation = "password" // a login with the user's own credentials
	KeepInbox     Operation = "inbox"    // see Server.OpenedInbox
)

// maxOperations limits the operations that a node learns from others.
const maxOperations = 64

// An OwnFailure is a server error that an account has got itself. Only that can cost the account its
// sessions.
type OwnFailure struct {
	Account   string
	Service   Service
	Operation Operation
	Outcome   Outcome

	at      time.Time
	pending bool // the request is still waiting
}

// Performed reports the result of an account's operation. Served does so for the services other than Commands.
func (s *Server) Performed(name Service, op Operation, account string, outcome Outcome) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.performed(name, op, account, outcome)
}

// performed is Performed with monitor.mu held.
func (s *Server) performed(name Service, op Operation, account string, outcome Outcome) {
	switch outcome {
	case Neutral, Declined:
	case OK:
		s.noteSuccess(op, time.Now())
		s.monitor.forgetFailover(workedKey{s.key.upstream, account}, op)
		s.endOwnFailure(account, op)
	default:
		s.monitor.lastFailure = time.Now()
		if s.monitor.pinned[s.key] != nil {
			*s.ownFailures.Limited(account, maxAccounts) = OwnFailure{Account: account, Service: name, Operation: op, Outcome: outcome, at: time.Now()}
		}
	}
}

// endOwnFailure removes an account's OwnFailure if it is of this operation. monitor.mu is held.
func (s *Server) endOwnFailure(account string, op Operation) {
	if f := s.ownFailures.Get(account); f != nil && f.Operation == op {
		s.ownFailures.Remove(account)
	}
}

// noteSuccess records that an operation has worked for any account, through any node. monitor.mu is held.
func (s *Server) noteSuccess(op Operation, at time.Time) {
	last, known := s.lastSuccess[op]
	if at.After(last) && (known || len(s.lastSuccess) < maxOperations) {
		s.lastSuccess[op] = at
	}
}

// OwnFailures returns the recent failures that neither a success nor a failover has followed, and
// the requests that have waited too long.
func (s *Server) OwnFailures() (list []OwnFailure) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	for _, f := range s.ownFailures.All() {
		if time.Since(f.at) < failureLife {
			list = append(list, *f)
		}
	}
	for r := range s.requests {
		if r.hasFailed() {
			list = append(list, r.failure())
		}
	}
	return list
}

// ForgetFailure removes the OwnFailure of an account that has left the server.
func (s *Server) ForgetFailure(account string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.ownFailures.Remove(account)
}
