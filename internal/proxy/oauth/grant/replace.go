package grant

import (
	"errors"
	"maps"
	"time"
)

// A replacement is a refresh because a server has refused a token. If the server refuses the new
// token too, it refuses the mailbox or the protocol, and further refreshes would only make the
// provider throttle all users of the grant.
type replacement struct {
	rejected string
	began    time.Time
}

func (r replacement) pauseOver() bool { return time.Since(r.began) >= serverPause }

// errReplacedLately means that a refused token stays, because its replacement would be refused too.
var errReplacedLately = errors.New("the token has been replaced lately")

// mayReplace reports whether the provider may be asked for a token in place of rejected. A login that
// has worked since the last replacement need not wait: its refusal may mean a revocation.
func (s *Service) mayReplace(owner subject, l login, rejected string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.replacements[owner]
	hasWorked := s.accepted[l].After(last.began)
	if known && !last.pauseOver() && !hasWorked {
		return last.rejected == rejected // logins at the same time share the refresh
	}
	s.replacements[owner] = replacement{rejected, time.Now()}
	return true
}

// noteReplaced ends the pause after a replacement that has helped.
func (s *Service) noteReplaced(rejected string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.replacements, func(_ subject, r replacement) bool { return r.rejected == rejected })
}
