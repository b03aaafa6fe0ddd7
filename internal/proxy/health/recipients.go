package health

import (
	"slices"
	"time"
)

// NoteDeferred records that the mail of an account waits, because the server has not greeted.
func (s *Server) NoteDeferred(account string, err error) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.deferred.add(account, err, failureLife)
}

// waitingRecipients returns Symptoms.Recipients. monitor.mu is held.
func (s *Server) waitingRecipients(now time.Time) []string {
	accounts := s.services[LMTP].breaker.accounts(now.Add(-failureLife))
	accounts = append(accounts, s.deferred.recent(now, failureLife).Accounts...)
	for w := range s.abandonedWork {
		if w.isMail {
			accounts = append(accounts, w.account)
		}
	}
	for w, waitingSince := range s.awaitedWork {
		if w.isMail && now.Sub(waitingSince()) >= LateAfter {
			accounts = append(accounts, w.account)
		}
	}
	slices.Sort(accounts)
	return slices.Compact(accounts)
}
