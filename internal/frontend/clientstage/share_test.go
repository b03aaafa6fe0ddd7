package clientstage

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// wantWeighed checks the extent of the only symptom, while the first users are connected.
func (s *site) wantWeighed(connected int, want Extent) {
	s.Helper()
	symptoms := s.Symptoms()
	Weigh(symptoms, func() (users []string) {
		for i := range connected {
			users = append(users, user(i))
		}
		return users
	})
	if len(symptoms) != 1 || symptoms[0].Extent != want {
		s.Errorf("with %d users connected: got %+v, want one symptom of extent %d", connected, symptoms, want)
	}
}

func (s *site) beginLogins(users int) (list []Pending) {
	for i := range users {
		list = append(list, s.Begin(Attempt{Protocol: "imap", Stage: Login, Address: address(i), User: user(i), Password: "right"}))
	}
	return list
}

func TestShareOfHarmedUsers(t *testing.T) {
	onSite(t, "a few accounts are broken", 20, func(s *site) {
		for i := range 3 {
			s.logIn(i, i, "right", Failed)
		}
		s.wantWeighed(20, Many)
		s.wantWeighed(5, Most)
	})
	for _, a := range []Attempt{{Protocol: "lmtp", Stage: Delivery}, {Protocol: "pop3", Stage: Command}} {
		onSite(t, "IMAP sessions say nothing about "+a.Protocol, 20, func(s *site) {
			for i := range 3 {
				a.User = user(i)
				s.Record(a, 0, Result{Outcome: Failed})
			}
			s.wantWeighed(20, Most)
		})
	}
	onSite(t, "two users keep failing", 20, func(s *site) {
		for i := range 2 * minRepeats {
			s.logIn(i%2, i%2, "right", Failed)
		}
		s.wantWeighed(20, Many)
		s.wantWeighed(2, Most)
	})
	onSite(t, "nobody can log in, while the sessions of a large node continue", 1000, func(s *site) {
		for i := range MinRefusedUsers {
			s.logIn(i, i, "right", Refused)
		}
		s.wantWeighed(1000, Most)
	})
	onSite(t, "all users hang", 20, func(s *site) {
		pending := s.beginLogins(20)
		s.wait(SlowAfter)
		s.want("login many slow")
		s.wait(HangAfter - SlowAfter)
		s.want("login most slow")
		for _, p := range pending {
			p.End(Result{Outcome: Aborted})
		}
		s.wantWeighed(20, Most)
	})
	onSite(t, "a few users hang", 20, func(s *site) {
		pending := s.beginLogins(3)
		s.wait(HangAfter)
		s.wantWeighed(20, Many)
		for _, p := range pending {
			p.Cancel()
		}
	})
}

func TestUnlistedLoadBalancer(t *testing.T) {
	forward := func(s *site, firstClient int) {
		for i := range 10 {
			s.record(Attempt{Stage: ProxyHeader, Address: publicAddress(0), Claimed: address(firstClient + i)}, Unlisted)
		}
	}
	onSite(t, "it names the addresses of users", 10, func(s *site) {
		forward(s, 0)
		s.want("proxy_header most")
		for i := range 10 {
			s.logIn(i, i, "right", OK)
		}
		s.want("")
	})
	onSite(t, "a scanner names other addresses", 10, func(s *site) {
		forward(s, 2*firstUnknown)
		s.want("proxy_header doubtful")
	})
}

func TestThrottledLogins(t *testing.T) {
	for name, delay := range map[string]time.Duration{"throttled": SlowAfter, "delayed by the backend": 0} {
		throttled := delay > 0
		onSite(t, name, 3, func(s *site) {
			s.ThrottleDelay = func(string, netip.Addr) time.Duration { return delay }
			check := func(when string) {
				s.Helper()
				symptoms := s.Symptoms()
				if len(symptoms) != 1 || strings.Contains(symptoms[0].Remedy, "auth.throttle_exempt") != throttled {
					s.Errorf("%s: got %+v, want one symptom that names the throttle: %v", when, symptoms, throttled)
				}
			}
			pending := s.beginLogins(3)
			s.wait(SlowAfter)
			check("while the logins wait")
			for i, p := range pending {
				p.End(Result{User: user(i)})
			}
			check("after the logins")
			slow := s.SlowLogins()
			if len(slow) != 3 || slow[0].Throttled != throttled || slow[0].Took != SlowAfter {
				s.Errorf("got the slow logins %+v, want 3 of %v with Throttled %v", slow, SlowAfter, throttled)
			}
			for _, p := range s.beginLogins(3) {
				p.End(Result{Outcome: Refused, Err: errCause})
			}
			check("after refusals")
		})
	}
}

func TestSlowLogins(t *testing.T) {
	onSite(t, "", 0, func(s *site) {
		login := Attempt{Protocol: "imap", Stage: Login, Address: address(0), User: "Ada", Password: "right"}
		s.Record(login, time.Minute, Result{Outcome: Aborted}) // it may be a guess
		s.Record(login, SlowAfter-1, Result{User: "ada"})
		if got := s.SlowLogins(); len(got) != 0 {
			s.Errorf("got %+v, want none", got)
		}
		for range keptSlowLogins + 1 {
			s.Record(login, SlowAfter, Result{User: "ada"})
		}
		if got := s.SlowLogins(); len(got) != keptSlowLogins || got[0].User != "ada" {
			s.Errorf("got %+v, want %d of ada", got, keptSlowLogins)
		}
		s.wait(slowLoginLife)
		if got := s.SlowLogins(); len(got) != 0 {
			s.Errorf("after an hour: got %+v, want none", got)
		}
	})
}

func TestWaitingUsers(t *testing.T) {
	onSite(t, "", 3, func(s *site) {
		want := func(users ...string) {
			s.Helper()
			if got := slices.Sorted(slices.Values(s.WaitingUsers())); !slices.Equal(got, users) {
				s.Errorf("got %q, want %q", got, users)
			}
		}
		pending := s.beginLogins(4) // the last one is a stranger's
		want()
		s.wait(SlowAfter)
		want(user(0), user(1), user(2))
		pending[0].End(Result{User: user(0)})
		for _, p := range pending[1:] {
			p.End(Result{Outcome: Failed, Err: errCause})
		}
		want(user(1), user(2))
		s.wait(Window)
		want()
	})
}
