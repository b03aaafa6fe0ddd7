package health

import (
	"maps"
	"slices"
	"time"
)

// This file remembers the commands and mails that a pool's server has not answered. A server whose storage
// hangs does that work when the storage returns, even if the connection has been closed.

// An unansweredMail is a message that the server has got completely.
type unansweredMail struct {
	account string
	late    time.Time // from then on it counts
}

// SentMail reports that the server has got a whole message for an account. The caller calls finished when
// the server has replied or closed the connection, but not if it gives up.
func (s *Server) SentMail(account string) (finished func()) {
	mail := &unansweredMail{account: account, late: time.Now().Add(hangingAfter)}
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if len(s.unansweredMails) < maxAccounts {
		s.unansweredMails[mail] = true
	}
	return func() {
		s.monitor.mu.Lock()
		defer s.monitor.mu.Unlock()
		delete(s.unansweredMails, mail)
	}
}

// GaveUp reports that the node no longer waits for the answer to an account's IMAP command.
func (s *Server) GaveUp(account string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.gaveUp(account)
}

// gaveUp is GaveUp with monitor.mu held.
func (s *Server) gaveUp(account string) {
	isPooled := s.monitor.pinned[s.key] == s
	if isPooled && account != "" && len(s.unansweredCommands) < maxAccounts {
		s.unansweredCommands[account] = time.Now()
		s.notify()
	}
}

// Unanswered returns the sorted accounts for which the server may still do work. It reads all sessions.
func (s *Server) Unanswered() []string {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.forgetOvertaken()
	now := time.Now()
	accounts := slices.Collect(maps.Keys(s.unansweredCommands))
	for mail := range s.unansweredMails {
		if !now.Before(mail.late) {
			accounts = append(accounts, mail.account)
		}
	}
	sinceAnswer := now.Sub(s.lastStorageAnswer())
	for c := range s.sessions {
		lateFor := c.waited(now) - LateAfter
		if lateFor >= 0 && lateFor <= sinceAnswer {
			accounts = append(accounts, c.account())
		}
	}
	if len(accounts) > 0 {
		s.askForSuccesses() // the later request may go through another node
	}
	slices.Sort(accounts)
	return slices.Compact(accounts)
}

// HasUnanswered reports whether Unanswered has an account that has no session left.
func (s *Server) HasUnanswered(account string) bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if s.unansweredCommands[account].After(s.lastStorageAnswer()) {
		return true
	}
	for mail := range s.unansweredMails {
		if mail.account == account && !time.Now().Before(mail.late) && !s.isOvertaken(mail) {
			return true
		}
	}
	return false
}

// ForgetUnanswered is for a server that is unreachable or marked as down.
func (s *Server) ForgetUnanswered() {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	clear(s.unansweredMails)
	clear(s.unansweredCommands)
}

// forgetOvertaken removes the work after which the server has completed a later request. monitor.mu is held.
func (s *Server) forgetOvertaken() {
	maps.DeleteFunc(s.unansweredMails, func(mail *unansweredMail, _ bool) bool { return s.isOvertaken(mail) })
	answered := s.lastStorageAnswer()
	maps.DeleteFunc(s.unansweredCommands, func(_ string, gaveUp time.Time) bool { return answered.After(gaveUp) })
}

// isOvertaken reports whether the server has stored a later mail. Nothing else counts, because reading works
// in the grace period of NFS. monitor.mu is held.
func (s *Server) isOvertaken(mail *unansweredMail) bool {
	return s.lastSuccess[Operation(LMTP)].After(mail.late)
}

// LastStorageAnswer returns when the server has last completed a request that needs its storage, even with an
// error.
func (s *Server) LastStorageAnswer() time.Time {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	return s.lastStorageAnswer()
}

// lastStorageAnswer is LastStorageAnswer with monitor.mu held.
func (s *Server) lastStorageAnswer() time.Time {
	times := []time.Time{s.lastSuccess[Operation(LMTP)], s.lastSuccess[Operation(Commands)], s.lastStorageError}
	return slices.MaxFunc(times, time.Time.Compare)
}
