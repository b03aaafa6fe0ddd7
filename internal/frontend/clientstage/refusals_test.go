package clientstage

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// wantWorst checks the greatest extent among some symptoms.
func (s *site) wantWorst(symptoms []Symptom, want Extent) {
	s.Helper()
	got := worstOf(append(symptoms, Symptom{})...)
	if got.Extent != want {
		s.Errorf("got %+v, want the extent %d", got, want)
	}
}

// TestRefusals: users keep failing, and nobody else uses the node.
func TestRefusals(t *testing.T) {
	refused := Result{Outcome: Refused, Err: errCause}
	atLimit := Result{Outcome: Refused, Severe: true, Err: errCause}
	failed := Result{Outcome: Failed, Err: errCause}
	for _, test := range []struct {
		result Result
		users  int
		want   Extent
	}{
		{refused, 2, Many},
		{refused, MinRefusedUsers - 1, Many},
		{refused, MinRefusedUsers, Most},
		{atLimit, 2, Most},
		{failed, 2, Most},
	} {
		for _, at := range []Stage{TLS, Login, Command} {
			onFreshAndOldNodes(t, fmt.Sprint(test.users, " users, ", at, " ", test.result), func(s *site) {
				if at == TLS { // it names no user
					for i := range test.users {
						s.logIn(i, i, "right", OK)
					}
				}
				s.wait(time.Second)
				for range minRepeats {
					for i := range test.users {
						s.Record(attemptOf(i, at), 0, test.result)
					}
				}
				s.wantWorst(s.Symptoms(), test.want)
			})
		}
	}
}

// TestStrangersAfterTheFirstLogin: whatever happens to them, it raises no alert.
func TestStrangersAfterTheFirstLogin(t *testing.T) {
	for _, at := range []Stage{TLS, Login} {
		for _, outcome := range []Outcome{Refused, Failed, Aborted} {
			onSite(t, fmt.Sprint(at, " ", outcome), 1, func(s *site) {
				s.logIn(0, 0, "right", Refused) // a changed password
				for range minRepeats {
					var pending []Pending
					for i := range 20 {
						pending = append(pending, s.Begin(attemptOf(firstUnknown+i, at)))
					}
					s.wait(HangAfter)
					if symptom := worstOf(append(s.Symptoms(), Symptom{})...); symptom.Extent > Doubtful {
						s.Errorf("while they wait: %+v", symptom)
					}
					for _, p := range pending {
						p.End(Result{Outcome: outcome, Err: errCause})
					}
				}
				if symptom := worstOf(append(s.Symptoms(), Symptom{})...); symptom.Extent > Doubtful {
					s.Errorf("afterwards: %+v", symptom)
				}
			})
		}
	}
}

// TestPenaltiesForChangedPasswords: a delay or a limit that follows a wrong password is no outage.
func TestPenaltiesForChangedPasswords(t *testing.T) {
	refuse := func(s *site) {
		for i := range minUsers {
			s.logIn(i, i, "right", Refused)
		}
	}
	onSite(t, "the backend delays the next login", minUsers, func(s *site) {
		refuse(s)
		pending := s.beginLogins(minUsers)
		s.wait(HangAfter)
		s.want("login many")
		for i, p := range pending {
			p.End(Result{User: user(i)})
		}
		s.want("login many slow")
	})
	onSite(t, "the throttle refuses the next login", minUsers, func(s *site) {
		refuse(s)
		for range minRepeats {
			for i := range minUsers {
				s.Record(attemptOf(i, Login), 0, Result{Outcome: Refused, Severe: true, Err: errCause})
			}
		}
		s.want("login many")
	})
}

// TestRefusalsAtOneServer: only the successes at that server count.
func TestRefusalsAtOneServer(t *testing.T) {
	const users = 100
	for _, test := range []struct {
		onServer, refused int
		want              Extent
	}{
		{MinRefusedUsers, MinRefusedUsers, Most},
		{2*MinRefusedUsers - 1, MinRefusedUsers, Most},
		{2 * MinRefusedUsers, MinRefusedUsers, none},
		{MinRefusedUsers - 1, MinRefusedUsers - 1, none},
	} {
		onSite(t, fmt.Sprint(test), users, func(s *site) {
			places := make(map[string]Place)
			for i := range test.onServer {
				places[user(i)] = Place{Server: "a"}
			}
			for i := range users {
				outcome := OK
				if i < test.refused {
					outcome = Refused
				}
				s.logIn(i, i, "right", outcome)
			}
			s.wantWorst(s.SymptomsBy(func(user string) Place { return places[user] }), test.want)
		})
	}
}

// TestReturningUsersOfAnotherProtocol: after a restart, a login by IMAP does not make the users of POP3 strangers.
func TestReturningUsersOfAnotherProtocol(t *testing.T) {
	onSite(t, "", 1, func(s *site) {
		s.ReturningUser = func(name string, _ netip.Addr) string { return name }
		fail := func(protocol string) {
			for i := range minUsers {
				a := attemptOf(1+i, Login)
				a.Protocol = protocol
				s.Begin(a).End(Result{Outcome: Failed, Err: errCause})
			}
		}
		fail("imap")
		s.want("")
		fail("pop3")
		s.want("login most")
	})
}
