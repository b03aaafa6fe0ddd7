package upstream

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A testHolder records why its credential was revoked.
type testHolder struct{ why chan *mailbox.Error }

func (h testHolder) Revoked(why *mailbox.Error) { h.why <- why }

// hold logs ada in at an address, and holds the credential.
func (s *testStore) hold(address string, auth imapclient.Auth) (mailbox.Credential, testHolder) {
	s.Helper()
	l := s.adaLogin("")
	l.Auth, l.Remote = auth, netip.MustParseAddr(address)
	u, err := s.LogIn(s.Context(), l)
	s.must(err)
	h := testHolder{make(chan *mailbox.Error, 1)}
	u.Credential.Hold(h)
	s.use(u)
	return u.Credential, h
}

// TestTrustByAddress: a server that learns the client's address decides on each new address. Its
// refusal does not end the clients at other addresses.
func TestTrustByAddress(t *testing.T) {
	allowed := false
	oddServer(t, "ID", func(command string) string {
		if strings.Contains(command, "x-originating-ip") {
			allowed = strings.Contains(command, "192.0.2.7")
		} else if strings.HasPrefix(command, "LOGIN") && !allowed {
			return "$ NO [AUTHENTICATIONFAILED] no\n"
		}
		return ""
	}, func(o *ServerOptions) { o.Forward = true }, func(s *testStore, _ *scriptedServer) {
		_, h := s.hold("192.0.2.7", imapclient.Password("ada", "secret"))
		_, err := s.LogIn(s.Context(), s.LoginOf(netip.MustParseAddr("192.0.2.8"), "ada", "secret"))
		same(t, "from another address", err, ErrCredentials)
		synctest.Sleep(time.Second)
		same(t, "revoked", len(h.why), 0)
	})
}

// TestTokenBehindMaster: with a master user a client outlives its token, until the server ends a
// connection.
func TestTokenBehindMaster(t *testing.T) {
	expired := false
	oddServer(t, "SASL-IR", func(command string) string {
		if expired && strings.HasPrefix(command, "AUTHENTICATE XOAUTH2") {
			return "$ NO [AUTHENTICATIONFAILED] no\n"
		}
		return ""
	}, nil, func(s *testStore, st *scriptedServer) {
		s.master = &Master{User: "root", Password: "toor", Separator: "*"}
		st.checkable = true
		credential, h := s.hold("192.0.2.7", imapclient.XOAuth2("ada", "token"))
		st.set(func() { expired = true })
		synctest.Sleep(time.Hour)
		credential.Check(s.Context())
		s.lookup("INBOX")
		same(t, "revoked", len(h.why), 0)
		st.set(func() { st.conns[0].HangUp() })
		credential.Check(s.Context())
		same(t, "revoked after a kick", len(h.why), 1)
	})
}

// TestCredentialsShareNothing: two passwords get the same mailbox IDs, but other sessions and trackers.
// A session that has ended does not fall back to the other one.
func TestCredentialsShareNothing(t *testing.T) {
	oddServer(t, "", nil, nil, func(s *testStore, st *scriptedServer) {
		find := func(credential mailbox.Credential) (*box, error) {
			ctx := mailbox.WithCredential(s.Context(), credential)
			info, err := s.Lookup(ctx, s.accountID, "INBOX")
			if err != nil {
				return nil, err
			}
			return s.box(ctx, info.ID, "test")
		}
		laptop, _ := s.hold("192.0.2.7", imapclient.Password("ada", "secret"))
		phone, ended := s.hold("192.0.2.7", imapclient.Password("ada", "other"))
		first, err := find(laptop)
		s.must(err)
		second, err := find(phone)
		s.must(err)
		if first.ID != second.ID || first.trackedID == second.trackedID || first.session == second.session {
			t.Errorf("%+v and %+v", first, second)
		}

		st.set(func() {
			st.reply = func(string) string { return "$ NO [AUTHENTICATIONFAILED] no\n" }
			st.conns[1].HangUp()
		})
		_, _ = find(phone) // it notices the end of its connection
		<-ended.why
		synctest.Sleep(time.Second)
		_, err = find(phone)
		s.kind(err, mailbox.Unavailable)
	})
}

// TestLoginRenewsConnections: a login that asks the server gets no connection older than Trust.
func TestLoginRenewsConnections(t *testing.T) {
	oddServer(t, "", nil, func(o *ServerOptions) { o.Trust = time.Second }, func(s *testStore, st *scriptedServer) {
		s.login()
		synctest.Sleep(time.Minute)
		s.login()
		open, _ := st.count()
		same(t, "connections", open, 1)
	})
}
