package clientstage

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var errCause = errors.New("the cause")

// A site has users with the numbers 0, 1, ..., each with an address of the same number.
type site struct {
	*testing.T
	Recorder
}

func address(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
}

// publicAddress returns an address outside of the private networks.
func publicAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }

func user(i int) string { return fmt.Sprint("user", i) }

// firstUnknown is the number of the first address without a user.
const firstUnknown = 1000

func (s *site) record(a Attempt, outcome Outcome) {
	time.Sleep(time.Millisecond)
	a.Protocol = "imap"
	result := Result{Outcome: outcome, User: a.User}
	if outcome != OK {
		result.Err = errCause
	}
	s.Record(a, 0, result)
}

// wait lets fake time pass.
func (s *site) wait(d time.Duration) { time.Sleep(d) }

func (s *site) logIn(i, from int, password string, outcome Outcome) {
	s.record(Attempt{Stage: Login, Address: address(from), User: user(i), Password: password}, outcome)
}

// connect records attempts at a stage before the login, from the n addresses that begin with first.
func (s *site) connect(at Stage, first, n int, outcome Outcome) {
	for i := range n {
		s.record(Attempt{Stage: at, Address: address(first + i)}, outcome)
	}
}

// use records attempts at a stage after the login, by the n users that begin with first.
func (s *site) use(at Stage, operation string, first, n int, outcome Outcome) {
	for i := first; i < first+n; i++ {
		s.record(Attempt{Stage: at, Address: address(i), User: user(i), Operation: operation}, outcome)
	}
}

// want compares the symptoms with a text such as "tls many".
func (s *site) want(want string) {
	s.Helper()
	var got []string
	for _, symptom := range s.Symptoms() {
		text := fmt.Sprint(symptom.Stage, " ", []string{"none", "doubtful", "isolated", "many", "most"}[symptom.Extent])
		if symptom.Slow {
			text += " slow"
		}
		if symptom.Intermittent {
			text += " intermittent"
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		s.Errorf("got %q, want %q", got, want)
	}
}

// onSite runs a test in fake time, an hour after some users have logged in.
func onSite(t *testing.T, name string, users int, test func(*site)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t}
			for i := range users {
				s.logIn(i, i, "right", OK)
			}
			time.Sleep(time.Hour)
			test(s)
			time.Sleep(Window)
			s.want("")
		})
	})
}

func TestKnownClients(t *testing.T) {
	onSite(t, "passwords that have worked are refused", 10, func(s *site) {
		s.logIn(0, firstUnknown, "right", Refused)
		s.want("")
		s.logIn(1, firstUnknown, "right", Refused)
		s.want("login many")
		s.logIn(2, firstUnknown, "right", Refused)
		s.want("login many")
		s.logIn(0, 0, "right", OK)
		s.want("")
	})
	onSite(t, "old passwords are forgotten", 10, func(s *site) {
		time.Sleep(knownFor)
		for i := range 3 {
			s.logIn(i, i, "right", Refused)
		}
		s.want("")
	})
	onSite(t, "a success ends only the failure of its operation", 10, func(s *site) {
		s.use(Command, "APPEND", 0, 3, Failed)
		s.use(Command, "FETCH", 0, 3, OK)
		s.want("command most")
		s.use(Command, "FETCH", 3, 7, OK)
		s.want("command many")
		s.use(Command, "APPEND", 0, 1, OK)
		s.want("")
	})
	onSite(t, "a small share fails", 100, func(s *site) {
		s.use(Command, "FETCH", 0, 4, Failed)
		s.use(Command, "FETCH", 4, 96, OK)
		s.want("")
		s.use(Command, "FETCH", 4, 1, Failed)
		s.want("command many")
	})
	onSite(t, "refusals must be repeated and frequent", 100, func(s *site) {
		s.use(Command, "SELECT", 0, 24, Refused)
		s.want("")
		s.use(Command, "SELECT", 0, 24, Refused)
		s.want("command most")
		s.use(Command, "SELECT", 24, 76, OK)
		s.want("")
	})
	onSite(t, "handshakes break off", 10, func(s *site) {
		s.connect(TLS, 0, 3, Refused)
		s.want("")
		s.connect(TLS, 0, 3, Refused)
		s.want("tls many")
	})
	onSite(t, "recipients become unknown", 10, func(s *site) {
		s.use(Delivery, "", 0, 1, OK)
		s.use(Delivery, "", firstUnknown, 100, Refused)
		s.want("")
		s.use(Delivery, "", 0, 3, Refused)
		s.want("delivery most")
	})
	onSite(t, "a limit turns everybody away", 10, func(s *site) {
		s.connect(Accept, firstUnknown, 1, Blocked)
		s.connect(Accept, firstUnknown, 1, OK)
		s.want("accept many")
		s.connect(Accept, firstUnknown, minRepeats, Blocked)
		s.want("accept most")
		s.logIn(0, 0, "right", OK)
		s.want("accept many")
	})
}

func TestSingleClients(t *testing.T) {
	onSite(t, "a guesser at the address of users", 10, func(s *site) {
		for i := range 100 {
			s.logIn(i%10, 0, fmt.Sprint("guess", i), []Outcome{Refused, Failed}[i%2])
		}
		s.want("")
	})
	onSite(t, "one user at many addresses", 1, func(s *site) {
		for i := range 4 {
			s.logIn(0, i, "right", OK)
			s.record(Attempt{Stage: Command, Address: address(i), User: user(0)}, Failed)
		}
		s.connect(TLS, 0, 4, Failed)
		s.connect(TLS, 0, 4, Failed)
		s.want("")
	})
	onSite(t, "a gateway", 0, func(s *site) {
		for i := range 5 {
			s.logIn(i, 0, "right", OK)
		}
		for range minRepeats {
			s.want("")
			s.connect(TLS, 0, 1, Failed)
		}
		s.want("tls isolated")
	})
	onSite(t, "health checks of load balancers", 0, func(s *site) {
		for i := range 12 {
			s.logIn(i, i%3, "right", OK)
		}
		for range 10 {
			s.connect(TLS, 0, 3, Refused)
		}
		s.want("")
	})
}

func TestUnknownClients(t *testing.T) {
	onSite(t, "they reject the certificate", 10, func(s *site) {
		s.connect(TLS, firstUnknown, minUnknownClients-1, Failed)
		s.want("")
		s.connect(TLS, 0, 1, OK)
		s.connect(TLS, firstUnknown, 20, Failed)
		s.want("")
		time.Sleep(provenFor)
		for range minRepeats {
			s.connect(TLS, firstUnknown, 20, Failed)
			s.want("tls doubtful")
		}
	})
	onSite(t, "they reject the certificate on a port without users", 10, func(s *site) {
		s.connect(TLS, 0, 1, OK)
		for i := range 20 {
			s.Record(Attempt{Protocol: "pop3", Stage: TLS, Address: address(firstUnknown + i)}, 0, Result{Outcome: Failed})
		}
		s.want("")
	})
	onSite(t, "scanners", 10, func(s *site) {
		s.connect(TLS, firstUnknown, 100, Refused)
		s.want("tls doubtful")
	})
	onSite(t, "guessers get temporary failures", 10, func(s *site) {
		for i := range 20 {
			s.logIn(0, firstUnknown+i, "guess", Refused)
			s.logIn(0, firstUnknown+i, "guess", Failed)
		}
		s.want("login doubtful")
	})
	onSite(t, "they get server errors while most users log in", 10, func(s *site) {
		for i := range minUnknownClients {
			s.logIn(firstUnknown+i, firstUnknown+i, "right", Failed)
		}
		for i := range 10 {
			s.logIn(i, i, "right", OK)
		}
		s.want("")
		time.Sleep(provenFor + time.Second)
		s.want("login doubtful")
	})
	onSite(t, "nobody has ever logged in", 0, func(s *site) {
		for i := range minUnknownClients {
			s.want("")
			s.logIn(i, i, "right", Refused)
		}
		for range minRepeats - 1 {
			s.want("login isolated")
			for i := range minUnknownClients {
				s.logIn(i, i, "right", Refused)
			}
		}
		s.want("login many")
	})
	onSite(t, "scanners find a node without logins", 0, func(s *site) {
		for range 10 {
			s.connect(TLS, firstUnknown, 20, Refused)
		}
		s.want("tls isolated")
	})
	onSite(t, "guessers find a node without logins", 0, func(s *site) {
		for i := range 100 {
			s.logIn(0, firstUnknown+i%10, fmt.Sprint("guess", i), Refused)
			s.logIn(i, 2*firstUnknown+i%10, "guess", Refused)
		}
		s.want("login isolated")
	})
	onSite(t, "nobody has ever logged in from the only address", 0, func(s *site) {
		for i := range minRepeats {
			s.want("")
			s.logIn(i, 0, "right", Failed)
		}
		s.want("login isolated")
	})
	onSite(t, "no mail was ever delivered", 10, func(s *site) {
		for i := range minUsers {
			s.want("")
			s.record(Attempt{Stage: Delivery, Address: address(0), User: user(firstUnknown + i)}, Refused)
		}
		s.want("delivery most")
		s.use(Delivery, "", 0, 1, OK)
		s.want("")
	})
	onSite(t, "unlisted load balancers", 10, func(s *site) {
		for range minRepeats - 1 {
			s.connect(ProxyHeader, firstUnknown, 20, Unlisted)
			s.want("proxy_header doubtful")
		}
		s.connect(ProxyHeader, firstUnknown, 1, Unlisted)
		s.want("proxy_header most")
		s.logIn(0, 0, "right", OK)
		s.want("proxy_header doubtful")
	})
	onSite(t, "the only mail server is not trusted", 10, func(s *site) {
		s.Record(Attempt{Protocol: "lmtp", Stage: Accept, Address: address(firstUnknown)}, 0, Result{Outcome: Unlisted})
		s.want("accept isolated")
	})
	onSite(t, "a listed load balancer sends no header", 10, func(s *site) {
		s.connect(ProxyHeader, firstUnknown, 1, Failed)
		for range minRepeats - 1 {
			s.want("proxy_header isolated")
			s.connect(ProxyHeader, firstUnknown, 1, Failed)
		}
		s.want("proxy_header most")
		s.logIn(0, 0, "right", OK) // through another one
		s.want("proxy_header many")
	})
}

func TestSlowStages(t *testing.T) {
	begin := func(s *site, password string) (list []Pending) {
		for i := range 3 {
			list = append(list, s.Begin(Attempt{Protocol: "imap", Stage: Login, Address: address(i), User: user(i), Password: password}))
		}
		return list
	}
	onSite(t, "logins hang", 10, func(s *site) {
		pending := begin(s, "right")
		s.want("")
		time.Sleep(SlowAfter)
		s.want("login many slow")
		for _, p := range pending {
			p.End(Result{Outcome: Aborted})
		}
		s.want("login many slow")
		s.logIn(0, 0, "right", OK)
		s.want("")
	})
	onSite(t, "guessers are delayed", 10, func(s *site) {
		pending := begin(s, "guess")
		time.Sleep(SlowAfter)
		s.want("")
		for _, p := range pending {
			p.Cancel()
		}
		if len(s.pending) > 0 {
			s.Error(s.pending)
		}
	})
	onSite(t, "downloads are long", 10, func(s *site) {
		for i := range 3 {
			s.Record(Attempt{Stage: Command, User: user(i)}, time.Minute, Result{Bulk: true})
		}
		s.want("")
	})
}

func TestGuess(t *testing.T) {
	onSite(t, "", 1, func(s *site) {
		right := Attempt{Address: address(firstUnknown), User: user(0), Password: "right"}
		unknown := Attempt{Address: address(firstUnknown), User: user(1), Password: "right"}
		if s.IsGuess(unknown) || s.IsKnown(unknown) || !s.IsKnown(right) {
			s.Error("before a wrong password")
		}
		s.logIn(2, firstUnknown, "guess", Refused)
		if !s.IsGuess(unknown) || s.IsGuess(right) {
			s.Error("after a wrong password")
		}
	})
}

// TestFloodOfUnknownClients: it neither takes much memory, nor hides the failures of users.
func TestFloodOfUnknownClients(t *testing.T) {
	onSite(t, "", 3, func(s *site) {
		for i := range 3 {
			s.logIn(i, i, "right", Failed)
		}
		for i := range 5 * maxClients {
			s.logIn(i+3, firstUnknown+i, "guess", Refused)
		}
		s.want("login most")
		if n := s.stages[stageKey{"imap", Login}].addresses.Size(); n != maxClients || s.known.logins.Size() != 3 {
			s.Errorf("%d addresses, %d known logins", n, s.known.logins.Size())
		}
	})
}

func BenchmarkCommand(b *testing.B) {
	var r Recorder
	attempt := Attempt{Protocol: "imap", Stage: Command, User: "ada", Operation: "FETCH"}
	b.ReportAllocs()
	for b.Loop() {
		r.Record(attempt, time.Millisecond, Result{})
	}
}

func TestRefusedHealthChecks(t *testing.T) {
	check := func(s *site, from int, outcome Outcome) {
		s.Record(Attempt{Protocol: Admin, Stage: Accept, Address: address(firstUnknown + from)}, 0, Result{Outcome: outcome})
	}
	onSite(t, "of a listed load balancer", 10, func(s *site) {
		for range minRepeats {
			check(s, 0, Failed)
		}
		s.logIn(0, 0, "right", OK)
		s.want("accept many")
		time.Sleep(provenFor + time.Second)
		s.want("accept most")
	})
	onSite(t, "of another address, after which clients stay away", 10, func(s *site) {
		s.logIn(0, 0, "right", OK)
		for range minRepeats {
			check(s, 0, Unlisted)
		}
		s.want("accept doubtful")
		time.Sleep(max(scanTime, provenFor) + time.Second)
		check(s, 0, Unlisted)
		s.want("accept isolated")
		s.logIn(0, 0, "right", OK)
		s.want("accept doubtful")
	})
	onSite(t, "scanners find a node that has just started", 0, func(s *site) {
		for i := range 20 {
			check(s, i, Unlisted)
		}
		s.want("accept doubtful")
	})
}
