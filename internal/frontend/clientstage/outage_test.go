package clientstage

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// A pattern is the traffic of some clients at one stage. Each tries once in each round.
type pattern struct {
	name    string
	clients int
	attempt func(client, round int) Attempt
	outcome Outcome
	pause   time.Duration // between the rounds
}

// play records minRepeats rounds.
func (s *site) play(p pattern) {
	for round := range minRepeats {
		s.wait(p.pause)
		for client := range p.clients {
			s.wait(time.Millisecond)
			s.Record(p.attempt(client, round), 0, Result{Outcome: p.outcome, Err: errCause})
		}
	}
}

// siteUsers is the number of users in onFreshAndOldNodes.
const siteUsers = 12

// onFreshAndOldNodes runs a test after a restart, and on a node that has just served all users.
func onFreshAndOldNodes(t *testing.T, name string, test func(*site)) {
	onSite(t, name+", fresh node", 0, test)
	onSite(t, name+", old node", siteUsers, func(s *site) {
		for i := range siteUsers {
			s.Record(attemptOf(i, Login), 0, Result{User: user(i)})
			s.Record(attemptOf(i, Delivery), 0, Result{})
		}
		test(s)
	})
}

// usersAt makes each client a user with an address of their own.
func usersAt(at Stage) func(client, round int) Attempt {
	return func(client, _ int) Attempt { return attemptOf(client, at) }
}

// peersAt makes the clients peers without a name, at the addresses that addressOf returns.
func peersAt(protocol string, at Stage, addressOf func(int) netip.Addr) func(client, round int) Attempt {
	return func(client, _ int) Attempt { return Attempt{Protocol: protocol, Stage: at, Address: addressOf(client)} }
}

// privateAddress returns an address in a private network from which no user logs in.
func privateAddress(i int) netip.Addr { return address(firstUnknown + i) }

// TestTotalOutage: if every attempt at a stage fails, a restart does not make it less severe.
func TestTotalOutage(t *testing.T) {
	webmail := func(client, _ int) Attempt {
		a := attemptOf(client, Login)
		a.Address = privateAddress(0)
		return a
	}
	const checkInterval = scanTime / (minRepeats - 1)
	for _, p := range []pattern{
		{"a limit is reached", siteUsers, usersAt(Accept), Blocked, 0},
		{"health checks from proxy_from are not trusted", 1, peersAt(Admin, Accept, publicAddress), Failed, 0},
		{"a load balancer is not listed", 1, peersAt("imap", ProxyHeader, privateAddress), Unlisted, 0},
		{"a public load balancer is not listed", 1, peersAt("imap", ProxyHeader, publicAddress), Unlisted, checkInterval},
		{"a load balancer sends no header", 1, peersAt("imap", ProxyHeader, publicAddress), Failed, 0},
		{"clients reject the certificate", siteUsers, usersAt(TLS), Failed, 0},
		{"logins fail", siteUsers, usersAt(Login), Failed, 0},
		{"logins are refused", siteUsers, usersAt(Login), Refused, 0},
		{"the logins of both users fail", 2, usersAt(Login), Failed, 0},
		{"logins through webmail fail", siteUsers, webmail, Failed, 0},
		{"logins through webmail are refused", siteUsers, webmail, Refused, 0},
		{"commands fail", siteUsers, usersAt(Command), Failed, 0},
		{"commands are refused", siteUsers, usersAt(Command), Refused, 0},
		{"notifications fail", siteUsers, usersAt(Notification), Failed, 0},
		{"mail is deferred", siteUsers, usersAt(Delivery), Failed, 0},
		{"mail bounces", siteUsers, usersAt(Delivery), Refused, 0},
		{"mail for both users bounces", 2, usersAt(Delivery), Refused, 0},
	} {
		onFreshAndOldNodes(t, p.name, func(s *site) {
			s.play(p)
			s.want(string(p.attempt(0, 0).Stage) + " most")
		})
	}
	for _, at := range []Stage{Login, Command, Notification, Delivery} {
		onFreshAndOldNodes(t, string(at)+" hangs", func(s *site) {
			for i := range siteUsers {
				pending := s.Begin(attemptOf(i, at))
				defer pending.Cancel()
			}
			s.wait(HangAfter)
			s.want(string(at) + " most slow")
		})
	}
}

// TestUntrustedPeers: on a node that has served clients, they may be monitors or scanners.
func TestUntrustedPeers(t *testing.T) {
	const checkInterval = scanTime / (minRepeats - 1)
	for _, p := range []pattern{
		{"an MTA is not trusted", 1, peersAt("lmtp", Accept, privateAddress), Unlisted, 0},
		{"a public MTA is not trusted", 1, peersAt("lmtp", Accept, publicAddress), Unlisted, checkInterval},
		{"health checks are not trusted", 1, peersAt(Admin, Accept, privateAddress), Unlisted, checkInterval},
		{"health checks have a wrong path", 1, peersAt(Admin, Command, privateAddress), Unlisted, checkInterval},
	} {
		at := p.attempt(0, 0)
		onSite(t, p.name+", fresh node", 0, func(s *site) {
			s.play(p)
			s.want(string(at.Stage) + " most")
		})
		onSite(t, p.name+", old node", 0, func(s *site) {
			s.Record(attemptOf(0, Delivery), 0, Result{})
			s.Record(Attempt{Protocol: Admin, Stage: Command, Address: address(0)}, 0, Result{})
			s.wait(provenFor)
			s.play(p)
			s.want(string(at.Stage) + " isolated")
		})
	}
}

// TestMonitorInProxyFrom: the load balancer's health checks show that headers arrive.
func TestMonitorInProxyFrom(t *testing.T) {
	onFreshAndOldNodes(t, "", func(s *site) {
		s.wait(provenFor)
		s.Record(Attempt{Protocol: "imap", Stage: ProxyHeader, Address: privateAddress(1)}, 0, Result{})
		s.play(pattern{clients: 1, attempt: peersAt("imap", ProxyHeader, privateAddress), outcome: Failed})
		s.want(string(ProxyHeader) + " many")
	})
}

// TestReturningUsers: after a restart, a load balancer gives each node only some of the retries.
func TestReturningUsers(t *testing.T) {
	for first, want := range map[int]string{0: "login many", firstUnknown: ""} {
		onSite(t, fmt.Sprint("users from ", first), 0, func(s *site) {
			s.ReturningUser = func(name string, from netip.Addr) string {
				if from.Less(address(minUsers)) {
					return name
				}
				return ""
			}
			for i := range minUsers {
				s.Begin(attemptOf(first+i, Login)).End(Result{Outcome: Refused, Err: errCause})
			}
			s.want(want)
		})
	}
}

// TestNoise: these failures raise no alert, even if nobody succeeds meanwhile.
func TestNoise(t *testing.T) {
	login := func(from int, name, password string) Attempt {
		return Attempt{Protocol: "imap", Stage: Login, Address: publicAddress(from), User: name, Password: password}
	}
	oldPassword := func(client, _ int) Attempt { return login(client, user(0), "old") }
	spellings := func(client, _ int) Attempt { return login(0, []string{"ada", "Ada@example.org"}[client], "typo") }
	guesser := func(client, round int) Attempt { return login(0, user(client), fmt.Sprint("guess", round)) }
	botnet := func(client, round int) Attempt { return login(client, user(client), fmt.Sprint("guess", round)) }
	sharedList := func(client, round int) Attempt { return login(round, user(client), "123456") }
	newAddresses := func(client, round int) Attempt {
		return Attempt{Protocol: "imap", Stage: TLS, Address: publicAddress(client*minRepeats + round)}
	}
	for _, p := range []pattern{
		{"scanners find LMTP", 20, peersAt("lmtp", Accept, publicAddress), Unlisted, time.Second},
		{"scanners find the health checks", 20, peersAt(Admin, Accept, publicAddress), Unlisted, time.Second},
		{"an administrator tries the health checks", 1, peersAt(Admin, Accept, privateAddress), Unlisted, time.Second},
		{"scanners send PROXY headers", 20, peersAt("imap", ProxyHeader, publicAddress), Unlisted, time.Second},
		{"an address reaches its limit", 1, peersAt("imap", Accept, privateAddress), Refused, scanTime},
		{"scanners break off handshakes", 20, peersAt("imap", TLS, publicAddress), Refused, scanTime},
		{"scanners reject the certificate", 20, newAddresses, Failed, scanTime},
		{"scanners leave before the login", 20, peersAt("imap", Login, publicAddress), Refused, scanTime},
		{"the devices of one user have an old password", 4, oldPassword, Refused, scanTime},
		{"one user tries two spellings", 2, spellings, Refused, time.Second},
		{"a guesser repeats itself", 2, func(client, _ int) Attempt { return login(0, user(client), "admin") }, Refused, time.Second},
		{"a guesser", 20, guesser, Refused, time.Second},
		{"a guesser provokes errors", 20, guesser, Failed, time.Second},
		{"many guessers", 20, botnet, Refused, scanTime},
		{"guessers share a list", 20, sharedList, Refused, time.Second},
		{"one mailbox is broken", 1, usersAt(Command), Failed, time.Second},
		{"one mailbox is full", 1, usersAt(Delivery), Refused, time.Second},
	} {
		onFreshAndOldNodes(t, p.name, func(s *site) {
			s.play(p)
			for _, symptom := range s.Symptoms() {
				if symptom.Extent > Isolated {
					s.Errorf("got %+v, want no symptom that raises an alert", symptom)
				}
			}
		})
	}
}

// TestSpamAtStandby: the recipients of another node tell spam from an outage.
func TestSpamAtStandby(t *testing.T) {
	onSite(t, "", 0, func(s *site) {
		asked := time.Now()
		wantNeed := func(want bool) {
			s.Helper()
			if got := s.NeedsRecipients(asked); got != want {
				s.Errorf("NeedsRecipients: got %t, want %t", got, want)
			}
		}
		var active Recorder
		active.Record(attemptOf(0, Delivery), 0, Result{})
		s.AddRecipients(active.Recipients(0))
		wantNeed(false)

		s.play(pattern{clients: 1, attempt: peersAt("lmtp", Accept, privateAddress), outcome: Unlisted})
		s.want("accept isolated")
		s.wait(Window)
		if s.HasDelivered() || !active.HasDelivered() {
			s.Error("the deliveries of another node count as this node's")
		}
		for i := range 20 {
			s.Record(attemptOf(firstUnknown+i, Delivery), 0, Result{Outcome: Refused})
		}
		s.want("")
		wantNeed(true)
	})
}

// TestRetriesAtStandby: a backend's refusal is no outage while it accepts mail through another node. A fault
// of this node is.
func TestRetriesAtStandby(t *testing.T) {
	for replied, want := range map[bool]string{true: "delivery many", false: "delivery most"} {
		onSite(t, fmt.Sprint("replied: ", replied), 0, func(s *site) {
			var active Recorder
			for i := range minUsers {
				active.Record(attemptOf(i, Delivery), 0, Result{})
			}
			s.AddRecipients(active.Recipients(0))
			s.wait(time.Second)
			for i := range minUsers {
				s.Record(attemptOf(i, Delivery), 0, Result{Outcome: Failed, Replied: replied})
			}
			s.want("delivery most")
			s.wait(time.Second)
			active.Record(attemptOf(minUsers, Delivery), 0, Result{})
			s.AddRecipients(active.Recipients(0))
			s.want(want)
		})
	}
}

// TestBouncesBeforeRecipientsAreKnown: a node restarts with a faulty configuration, and gets mail at once.
func TestBouncesBeforeRecipientsAreKnown(t *testing.T) {
	onSite(t, "", 0, func(s *site) {
		var other Recorder
		for i := range minUnknownClients {
			other.Record(attemptOf(i, Delivery), 0, Result{})
			s.Record(attemptOf(i, Delivery), 0, Result{Outcome: Refused})
		}
		s.want("delivery most")
		s.AddRecipients(other.Recipients(0))
		s.want("delivery most")
	})
}

// TestBouncesOfUsersWithoutDomain: users log in as "bob", and mail for "bob@example.org" bounces.
func TestBouncesOfUsersWithoutDomain(t *testing.T) {
	const users = 6
	for first, want := range map[int]string{0: "delivery most", firstUnknown: ""} {
		onSite(t, fmt.Sprint("recipients from ", first), users, func(s *site) {
			s.record(Attempt{Stage: Delivery, User: "postmaster@example.org", Address: address(firstUnknown)}, OK)
			for i := range users {
				bounce := attemptOf(first+i, Delivery)
				bounce.User += "@example.org"
				s.record(bounce, Refused)
			}
			s.want(want)
		})
	}
}

// TestDelayedGuessers: logins with unknown passwords may hang at a healthy node.
func TestDelayedGuessers(t *testing.T) {
	guess := func(s *site) {
		for i := range 20 {
			pending := s.Begin(attemptOf(firstUnknown+i, Login))
			s.Cleanup(pending.Cancel)
		}
		time.Sleep(HangAfter)
	}
	t.Run("in the throttle", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t}
			s.ThrottleDelay = func(string, netip.Addr) time.Duration { return HangAfter }
			guess(s)
			s.want("")
		})
	})
	t.Run("at the backend, while a user logs in", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{T: t}
			guess(s)
			s.logIn(0, 0, "right", OK)
			s.want("")
		})
	})
}

// attemptOf returns an attempt of the user with the number i.
func attemptOf(i int, at Stage) Attempt {
	a := Attempt{Protocol: "imap", Stage: at, Address: address(i)}
	switch at {
	case Login:
		a.User = user(i)
		a.Password = "right"
	case Command, Notification:
		a.User = user(i)
	case Delivery:
		a.User = user(i)
		a.Protocol = "lmtp"
		a.Address = address(firstUnknown) // the MTA
	}
	return a
}
