package scheduler

import (
	"reflect"
	"testing"
	"time"
)

// The IDs of the one credential, and of the connection that has verified it.
const (
	credentialID ID = 1001
	firstConn    ID = 1002
)

// A script drives an account with one credential.
type script struct {
	*testing.T
	account *Account
	now     time.Time
}

func newScript(t *testing.T, traits Traits, clients int) *script {
	stall := func() time.Duration { return 5 * time.Second }
	limits := &Limits{Commands: 5, Watchers: 50, MaxIdle: time.Minute, Stall: stall, BackoffMin: time.Second, BackoffMax: 30 * time.Second}
	s := &script{T: t, account: New(limits), now: time.Unix(1_000_000, 0)}
	s.expect(LoggedIn{Credential: credentialID, Conn: firstConn, Traits: traits})
	s.expect(Clients{Credential: credentialID, Count: clients})
	return s
}

func (s *script) expect(e Event, want ...Action) {
	s.Helper()
	if got := s.account.Step(s.now, e); !reflect.DeepEqual(got, want) {
		s.Fatalf("%T%+v: got %#v, want %#v", e, e, got, want)
	}
}

// expectDial returns the Dial that is the only action after e.
func (s *script) expectDial(e Event) Dial {
	s.Helper()
	actions := s.account.Step(s.now, e)
	if len(actions) == 1 {
		if d, ok := actions[0].(Dial); ok {
			return d
		}
	}
	s.Fatalf("%T%+v: got %#v, want a Dial", e, e, actions)
	return Dial{}
}

func (s *script) after(d time.Duration) Tick {
	s.now = s.now.Add(d)
	return Tick{}
}

func command(id ID) Request {
	return Request{ID: id, Credential: credentialID, Kind: Command, Mailbox: "INBOX"}
}

// watchInbox gives the first connection to a watcher.
func (s *script) watchInbox() {
	s.Helper()
	s.expect(Request{ID: 2000, Credential: credentialID, Kind: WatchInbox, Mailbox: "INBOX"})
	s.expect(s.after(Settle), Grant{Request: 2000, Conn: firstConn})
}

func TestCommandInterruptsIdle(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	s.watchInbox()
	s.expect(command(2001), Preempt{firstConn})
	s.expect(Released{Conn: firstConn, Mailbox: "INBOX"}, Grant{Request: 2001, Conn: firstConn})
}

func TestCommandDoesNotWaitForDial(t *testing.T) {
	s := newScript(t, Traits{}, 2)
	s.expect(command(2001), Grant{Request: 2001, Conn: firstConn})
	s.expect(command(2002))
	s.expectDial(s.after(brief))
	s.expect(Released{Conn: firstConn, Mailbox: "INBOX"}, Grant{Request: 2002, Conn: firstConn})
}

// The password may have been valid for one login only.
func TestWorkOfDepartedClientOpensNoConnection(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	s.expect(command(2001), Grant{Request: 2001, Conn: firstConn})
	s.expect(command(2002))
	s.expect(Clients{Credential: credentialID, Count: 0})
	s.expect(Released{Conn: firstConn, Mailbox: "INBOX"}, Grant{Request: 2002, Conn: firstConn})
}

func TestTokenOpensNoFurtherConnection(t *testing.T) {
	s := newScript(t, Traits{Expires: true}, 2)
	s.expect(command(2001), Grant{Request: 2001, Conn: firstConn})
	s.expect(command(2002))
	s.expect(s.after(time.Minute))
}

func TestOnlyRefusalAfterLastConnectionRevokes(t *testing.T) {
	s := newScript(t, Traits{}, 2)
	s.expect(command(2001), Grant{Request: 2001, Conn: firstConn})
	s.expect(command(2002))
	further := s.expectDial(s.after(brief))
	s.expect(Dialed{Conn: further.Conn, Obstacle: Refused})
	s.expect(Canceled{Credential: credentialID, Request: 2002})
	s.expect(s.after(time.Hour))

	verification := s.expectDial(Ended{Conn: firstConn, ByBackend: true})
	s.expect(Dialed{Conn: verification.Conn, Obstacle: Unreachable})
	verification = s.expectDial(s.after(time.Minute))
	s.expect(Dialed{Conn: verification.Conn, Obstacle: Refused}, Revoke{credentialID})
}

func TestHungConnectionWaitsForReplacement(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	s.watchInbox()
	replacement := s.expectDial(Hung{Conn: firstConn, Hung: true})
	s.expect(s.after(time.Minute))
	s.expect(Dialed{Conn: replacement.Conn}, Close{Conn: firstConn, Abort: true})
}

func TestDropsSlowDownDials(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	conn := firstConn
	for range toleratedDrops {
		conn = s.expectDial(Ended{Conn: conn, ByBackend: true}).Conn
		s.expect(Dialed{Conn: conn})
	}
	s.expect(Ended{Conn: conn, ByBackend: true})
	s.expectDial(s.after(s.account.Deadline().Sub(s.now)))
}

// A login replaces outdated connections, but no login could replace those of a token's other clients.
func TestLoginKeepsConnectionsOfTokenClients(t *testing.T) {
	token := Traits{Expires: true}
	s := newScript(t, token, 1)
	for _, id := range []ID{firstConn + 1, firstConn + 2} {
		s.expect(LoggedIn{Credential: credentialID, Conn: id, Traits: token})
	}
	s.expect(Clients{Credential: credentialID, Count: 2})
	s.expect(s.after(10*time.Second), Standby{firstConn}, Standby{firstConn + 1}, Standby{firstConn + 2})
	s.expect(LoggedIn{Credential: credentialID, Conn: firstConn + 3, Traits: token, Outdated: s.now}, Preempt{firstConn})
}

func TestRoomIsKeptForAnotherLogin(t *testing.T) {
	s := newScript(t, Traits{}, 2)
	s.expect(command(2001), Grant{Request: 2001, Conn: firstConn})
	s.expect(RoomWanted{For: 10 * time.Second})
	s.expect(command(2002))
	s.expect(s.after(9 * time.Second))
	s.expectDial(s.after(time.Second))
}

func TestHintEndsOnlyTheBackOffOfAnOutage(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	s.expect(Hint{})
	s.after(time.Minute)
	d := s.expectDial(Ended{Conn: firstConn, ByBackend: true})
	s.expect(Hint{}, Promote{d.Conn})
	s.expect(Hint{})

	s.expect(Dialed{Conn: d.Conn, Obstacle: Unreachable})
	d = s.expectDial(Hint{})
	if !d.Hinted {
		t.Errorf("%+v has no priority", d)
	}
	s.expect(Dialed{Conn: d.Conn, Obstacle: Deferred})
	s.expect(Hint{})
}

// After a restart, one dial verifies a password for all of the user's addresses.
func TestClientHurriesTheDialOfAnotherAddress(t *testing.T) {
	const other, otherConn ID = 1003, 1004
	s := newScript(t, Traits{}, 1)
	s.expect(LoggedIn{Credential: other, Conn: otherConn})
	s.expect(Clients{Credential: other, Count: 1})
	d := s.expectDial(Ended{Conn: otherConn, ByBackend: true})
	s.expect(Ended{Conn: firstConn, ByBackend: true})
	s.expect(command(2001), Hurry{d.Conn})
}

// A firewall has forgotten all spare connections.
func TestTimeoutsDoNotAddUp(t *testing.T) {
	s := newScript(t, Traits{}, 1)
	s.expect(LoggedIn{Credential: credentialID, Conn: firstConn + 1})
	s.expect(LoggedIn{Credential: credentialID, Conn: firstConn + 2})
	s.expect(s.after(Slow), Standby{firstConn}, Standby{firstConn + 1}, Standby{firstConn + 2})
	s.expect(command(2001), Preempt{firstConn + 2})
	s.expect(s.after(Slow - 1))
	s.expect(s.after(1), Preempt{firstConn}, Preempt{firstConn + 1})
	s.expectDial(s.after(s.account.limits.Stall()))
}
