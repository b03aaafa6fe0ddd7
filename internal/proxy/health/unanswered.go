package health

import (
	"time"
)

// This file follows the work that a pool's server has not answered: mails, IMAP commands after the
// login, and POP3's QUIT. A server whose storage hangs does that work when the storage returns, even
// if the connection has been closed. Logins and RCPT do not count, because they also wait for the
// user database. Work is *abandoned* if its connection has ended without the answer.

const (
	// hangsAfter is how long a server must have finished no work before unanswered work means a hang.
	hangsAfter = time.Minute
	// abandonedLife ends abandoned work if the server has answered anybody since. That answer alone
	// shows little, because accounts may be on different volumes.
	abandonedLife = time.Hour
	// maxSharedWork limits the abandoned work in a Question, and the successes that are kept for
	// the questions of other nodes. These ask each second.
	maxSharedWork = 1000
)

// A work stands for the mails of an account, or for its commands.
type work struct {
	account string
	isMail  bool
}

// An abandonment describes abandoned work.
type abandonment struct {
	sent     time.Time // the earliest request
	closed   time.Time // the latest connection
	timedOut bool      // a command has had its full time
}

// SentMail reports that the server has got a whole mail for an account. The caller calls ended
// when the server has replied or closed the connection, or when this node stops waiting.
func (s *Server) SentMail(account string) (ended func(abandoned bool)) {
	sent := time.Now()
	return s.await(work{account: account, isMail: true}, func() time.Time { return sent })
}

// SentQuit is like SentMail, for POP3's QUIT. It may be pipelined behind a long download, so
// waitingSince returns the time since which the caller has been waiting for data of the server.
func (s *Server) SentQuit(account string, waitingSince func() time.Time) (ended func(abandoned bool)) {
	return s.await(work{account: account}, waitingSince)
}

func (s *Server) await(w work, waitingSince func() time.Time) (ended func(abandoned bool)) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.awaitedWork[&w] = waitingSince
	return func(abandoned bool) {
		s.monitor.mu.Lock()
		defer s.monitor.mu.Unlock()
		delete(s.awaitedWork, &w)
		sent := waitingSince()
		now := time.Now()
		isLate := now.Sub(sent) >= LateAfter
		switch {
		case abandoned && (w.isMail || isLate): // many POP3 clients do not wait for the answer
			s.abandon(w, abandonment{sent: sent, closed: now, timedOut: true})
		case !abandoned && !w.isMail: // Served gets the results of mails
			s.noteFinished(w, now)
		}
	}
}

// abandon records work whose answer cannot arrive any more. monitor.mu is held.
func (s *Server) abandon(w work, a abandonment) {
	earlier, known := s.abandonedWork[w]
	hasRoom := known || len(s.abandonedWork) < maxAccounts
	if !s.isPooled() || w.account == "" || !hasRoom {
		return
	}
	if known {
		a.sent = earliest(a.sent, earlier.sent)
		a.timedOut = a.timedOut || earlier.timedOut
	}
	s.abandonedWork[w] = a
	s.notify()
}

// isPooled reports whether the server belongs to a pool. monitor.mu is held.
func (s *Server) isPooled() bool { return s.monitor.pinned[s.key] == s }

// noteFinished records a success through this node, also for the other nodes. monitor.mu is held.
func (s *Server) noteFinished(w work, now time.Time) {
	s.noteSuccess(w.operation(), now)
	if s.isPooled() {
		*s.finishedWork.Limited(w, maxSharedWork) = now
		s.endAbandoned(w, now)
	}
}

// operation returns the key of the work in Server.lastSuccess.
func (w work) operation() Operation {
	if w.isMail {
		return Operation(LMTP)
	}
	return Operation(Commands)
}

// endAbandoned ends the work that an account has abandoned before a success. A command ends no
// mail, because reading works in the grace period of NFS. monitor.mu is held.
func (s *Server) endAbandoned(success work, at time.Time) {
	commands := work{account: success.account}
	for _, w := range [...]work{success, commands} {
		a, found := s.abandonedWork[w]
		if found && at.After(a.closed) {
			delete(s.abandonedWork, w)
			s.notify()
		}
	}
}

// Unanswered describes the work of this node that is late or abandoned.
type Unanswered struct {
	Accounts []string // in any order, perhaps repeated
	// Stalled are the accounts among them that count for a hang. See Server.isStalledWork.
	Stalled []string
	// StalledSince is when the oldest work of these was sent.
	StalledSince time.Time
	// LastAnswer is when the server has last answered work of any account, as far as this node knows.
	LastAnswer time.Time
}

// Unanswered returns the present state. It reads all sessions.
func (s *Server) Unanswered() Unanswered {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	now := time.Now()
	u := Unanswered{StalledSince: now, LastAnswer: s.lastStorageAnswer()}
	add := func(w work, sent time.Time, isStalled bool) {
		u.Accounts = append(u.Accounts, w.account)
		if isStalled {
			u.Stalled = append(u.Stalled, w.account)
			u.StalledSince = earliest(u.StalledSince, sent)
		}
	}

	for w, a := range s.abandonedWork {
		answeredSince := u.LastAnswer.After(a.closed)
		if answeredSince && now.Sub(a.closed) >= abandonedLife {
			delete(s.abandonedWork, w)
			continue
		}
		add(w, a.sent, !answeredSince && s.isStalledWork(w, now))
	}
	for w, waitingSince := range s.awaitedWork {
		sent := waitingSince()
		if now.Sub(sent) >= LateAfter {
			add(*w, sent, s.isStalledWork(*w, now))
		}
	}
	for c := range s.sessions {
		waited := c.waited(now)
		if waited >= LateAfter || c.overdue.Load() {
			w := work{account: c.account()}
			add(w, now.Add(-waited), s.isStalledWork(w, now))
		}
	}
	return u
}

// isStalledWork reports whether the server has lately finished no such work for anybody. As in
// endAbandoned, only a stored mail counts for a mail. monitor.mu is held.
func (s *Server) isStalledWork(w work, now time.Time) bool {
	if w.isMail {
		return now.Sub(s.lastSuccess[Operation(LMTP)]) >= hangsAfter
	}
	return now.Sub(s.lastStorageAnswer()) >= hangsAfter
}

// lastStorageAnswer returns when the server has last completed a request that needs its storage,
// even with an error. monitor.mu is held.
func (s *Server) lastStorageAnswer() time.Time {
	lastSuccess := latest(s.lastSuccess[Operation(LMTP)], s.lastSuccess[Operation(Commands)])
	return latest(lastSuccess, s.lastStorageError)
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// HasAbandoned reports whether an account has abandoned work.
func (s *Server) HasAbandoned(account string) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	_, commands := s.abandonedWork[work{account: account}]
	_, mails := s.abandonedWork[work{account: account, isMail: true}]
	return commands || mails
}

// ForgetAbandoned is for a server that is unreachable or marked as down.
func (s *Server) ForgetAbandoned() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	clear(s.abandonedWork)
}

// ForgetLeft ends the abandoned work of an account if the server has answered anybody well after it. It is for
// accounts that have left the server, so that no success of their own can follow.
func (s *Server) ForgetLeft(account string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	for _, w := range [...]work{{account: account}, {account: account, isMail: true}} {
		a, found := s.abandonedWork[w]
		if found && !s.isStalledWork(w, time.Now()) && s.lastStorageAnswer().Sub(a.closed) >= hangsAfter {
			delete(s.abandonedWork, w)
		}
	}
}

// ForgetInterrupted ends the IMAP commands of an account that were abandoned before their timeout.
func (s *Server) ForgetInterrupted(account string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	commands := work{account: account}
	if !s.abandonedWork[commands].timedOut {
		delete(s.abandonedWork, commands)
	}
}

// FollowUnanswered is called regularly while any node has unanswered work at the server. The
// success that ends it may go through another node.
func (s *Server) FollowUnanswered() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.askForSuccesses()
}

// SetJudgedByLMTP says whether a server whose IMAP port is silent counts as full, and not as
// frozen, while its LMTP port greets. If its storage hangs, waiting logins can take all IMAP
// processes.
func (s *Server) SetJudgedByLMTP(judged bool) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.judgedByLMTP = judged
}

// A FinishedWork is the last stored mail or successful command of an account, on the node that
// answers a Question.
type FinishedWork struct {
	Account string        `json:"account"`
	IsMail  bool          `json:"mail,omitempty"`
	Age     time.Duration `json:"age"`
}

// abandonedAccounts returns the accounts for a Question. If they are too many, the order of the
// map lets them take turns. monitor.mu is held.
func (s *Server) abandonedAccounts() (accounts []string) {
	for w := range s.abandonedWork {
		if len(accounts) == maxSharedWork {
			break
		}
		accounts = append(accounts, w.account)
	}
	return accounts
}

// finishedWorkOf returns Answer.Finished. monitor.mu is held.
func (s *Server) finishedWorkOf(accounts []string) (list []FinishedWork) {
	for _, account := range accounts {
		for _, isMail := range [...]bool{false, true} {
			at := s.finishedWork.Get(work{account: account, isMail: isMail})
			if at != nil {
				list = append(list, FinishedWork{Account: account, IsMail: isMail, Age: time.Since(*at)})
			}
		}
	}
	return list
}
