package upstream

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/mailbox"
)

// TestVerify checks which login commands Verify sends for different credentials, and which error it
// returns for each answer of the server.
func TestVerify(t *testing.T) {
	const word = "correct horse"
	for name, c := range map[string]struct {
		caps   string
		change func(*ServerOptions)
		name   string
		creds  Credentials
		refuse string
		want   []string // the login commands
		user   string
		err    error
		kind   mailbox.Kind
	}{
		"LOGIN":  {creds: Credentials{Password: word}, want: []string{`LOGIN "ada@example.org" "correct horse"`}, user: "ada@example.org"},
		"PLAIN":  {caps: "AUTH=PLAIN SASL-IR", creds: Credentials{Password: "x"}, want: []string{"AUTHENTICATE PLAIN AGFkYUBleGFtcGxlLm9yZwB4"}, user: "ada@example.org"},
		"domain": {change: func(o *ServerOptions) { o.StripDomain = true }, creds: Credentials{Password: "x"}, want: []string{`LOGIN "ada" "x"`}, user: "ada@example.org"},
		"spelling": {creds: Credentials{User: "ＡＤＡ@Example.ORG", Password: "x"},
			want: []string{`LOGIN "ada@example.org" "x"`}, user: "ada@example.org"},
		"letter case":                {creds: Credentials{User: "Ada@Example.ORG", Password: "x"}, want: []string{`LOGIN "Ada@example.org" "x"`}, user: "ada@example.org"},
		"letter case without domain": {creds: Credentials{User: "ADA", Password: "x"}, want: []string{`LOGIN "ADA@example.org" "x"`}, user: "ada@example.org"},
		"identity": {caps: "SASL-IR", change: func(o *ServerOptions) { o.Identities = true }, creds: Credentials{User: "ada@example.org", Identity: "bob@example.org", Password: "x"},
			want: []string{"AUTHENTICATE PLAIN Ym9iQGV4YW1wbGUub3JnAGFkYUBleGFtcGxlLm9yZwB4"}, user: "bob@example.org"},
		"identity by default": {caps: "SASL-IR", creds: Credentials{User: "ada@example.org", Identity: "bob@example.org", Password: "x"}, kind: mailbox.NoPerm},
		"own identity in another spelling": {creds: Credentials{User: "ADA@example.org", Identity: "ada@example.org", Password: "x"},
			want: []string{`LOGIN "ADA@example.org" "x"`}, user: "ada@example.org"},
		"own identity": {creds: Credentials{User: "ada@example.org", Identity: "ada@example.org", Password: "x"},
			want: []string{`LOGIN "ada@example.org" "x"`}, user: "ada@example.org"},
		"identity without a name": {change: masterWithoutDomains, creds: Credentials{User: "ada@example.org", Identity: "@x", Password: "x"}, err: ErrCredentials},
		"no name":                 {change: masterWithoutDomains, name: "@x@example.org", creds: Credentials{Password: "x"}, err: ErrCredentials},
		"XOAUTH2": {caps: "SASL-IR", creds: Credentials{Token: "tok", Mechanism: "XOAUTH2"},
			want: []string{"AUTHENTICATE XOAUTH2 dXNlcj1hZGFAZXhhbXBsZS5vcmcBYXV0aD1CZWFyZXIgdG9rAQE="}, user: "ada@example.org"},
		"other mechanism": {creds: Credentials{Token: "tok", Mechanism: "X"}, err: ErrCredentials},
		"address": {caps: "ID", change: func(o *ServerOptions) { o.Forward = true }, creds: Credentials{Password: "x"},
			want: []string{`ID ("x-originating-ip" "192.0.2.7" "name" "Starling")`, `LOGIN "ada@example.org" "x"`, `ID ("name" "Starling")`}, user: "ada@example.org"},
		"refused":                {creds: Credentials{Password: "x"}, refuse: "NO [AUTHENTICATIONFAILED] no", err: ErrCredentials, want: []string{`LOGIN "ada@example.org" "x"`}},
		"refused without a code": {creds: Credentials{Password: "x"}, refuse: "NO LOGIN failed.", err: ErrCredentials, want: []string{`LOGIN "ada@example.org" "x"`}},
		"expired":                {creds: Credentials{Password: "x"}, refuse: "NO [EXPIRED] no", err: ErrExpired, want: []string{`LOGIN "ada@example.org" "x"`}},
		"disabled":               {creds: Credentials{Password: "x"}, refuse: "NO [CONTACTADMIN] no", err: ErrDisabled, want: []string{`LOGIN "ada@example.org" "x"`}},
		"not authorised": {creds: Credentials{Password: "x"}, refuse: "NO [AUTHORIZATIONFAILED] no", kind: mailbox.NoPerm,
			want: []string{`LOGIN "ada@example.org" "x"`}},
		"too many": {creds: Credentials{Password: "x"}, refuse: "NO [LIMIT] no", kind: mailbox.Limit, want: []string{`LOGIN "ada@example.org" "x"`}},
		"in use":   {creds: Credentials{Password: "x"}, refuse: "NO [INUSE] no", kind: mailbox.InUse, want: []string{`LOGIN "ada@example.org" "x"`}},
		"out of order": {creds: Credentials{Password: "x"}, refuse: "NO [UNAVAILABLE] no", kind: mailbox.Unavailable,
			want: []string{`LOGIN "ada@example.org" "x"`}},
		"nonsense":     {creds: Credentials{Password: "x"}, refuse: "BAD what", kind: mailbox.Unavailable, want: []string{`LOGIN "ada@example.org" "x"`}},
		"hangs up":     {creds: Credentials{Password: "x"}, refuse: "\x00", kind: mailbox.Unavailable, want: []string{`LOGIN "ada@example.org" "x"`}},
		"unknown user": {name: "eve@example.com", creds: Credentials{Password: "x"}, err: ErrCredentials},
	} {
		t.Run(name, func(t *testing.T) {
			reply := func(command string) string {
				login := strings.HasPrefix(command, "LOGIN") || strings.HasPrefix(command, "AUTHENTICATE")
				switch {
				case login && c.refuse == "\x00":
					return "\x00"
				case login && c.refuse != "":
					return "$ " + c.refuse + "\n"
				}
				return ""
			}
			change := func(o *ServerOptions) {
				o.Serves = func(name string) bool { return strings.HasSuffix(name, "@example.org") }
				if c.change != nil {
					c.change(o)
				}
			}
			oddServer(t, c.caps, reply, change, func(s *testStore, st *scriptedServer) {
				if c.name == "" {
					c.name = "ada@example.org"
				}
				u, err := s.Verify(s.Context(), netip.MustParseAddr("::ffff:192.0.2.7"), c.name, c.creds)
				same(t, "user", u.Name, c.user)
				if c.err != nil && err != c.err || c.kind != 0 && mailbox.KindOf(err) != c.kind || (err != nil) != (c.err != nil || c.kind != 0) {
					t.Errorf("error %v", err)
				}
				if err == nil && u.Account != AccountID("mail", s.serverList()[0].rules().ServerName(loginroute.WithCase(c.user, c.creds.User))) {
					t.Error("another account")
				}
				came := st.came()
				same(t, "commands", came[:min(len(came), len(c.want))], c.want)
				if c.want == nil && len(came) > 0 {
					t.Errorf("the server was asked: %q", came)
				}
				if err != nil && len(s.accounts) > 0 {
					t.Error("the account is open after a failed login")
				}
			})
		})
	}
}

// masterWithoutDomains configures a master user on a server that knows users without their domains.
func masterWithoutDomains(o *ServerOptions) {
	o.StripDomain, o.Identities, o.Master = true, true, &Master{User: "root", Password: "toor"}
}

// TestMaster checks that clients log in with their own passwords, and that further connections log
// in as the master user.
func TestMaster(t *testing.T) {
	for separator, want := range map[string]string{
		"*": `LOGIN "ada*root" "toor"`,
		"":  "AUTHENTICATE PLAIN YWRhAHJvb3QAdG9vcg==",
	} {
		refuse := ""
		oddServer(t, "SASL-IR", func(command string) string {
			if refuse != "" && strings.HasPrefix(command, refuse) {
				return "$ NO [AUTHENTICATIONFAILED] no\n"
			}
			return ""
		}, func(o *ServerOptions) {
			o.Master = &Master{User: "root", Password: "toor", Separator: separator}
			o.Trust = 0
		}, func(s *testStore, st *scriptedServer) {
			st.checkable = true
			s.login()
			same(t, "first", st.came()[0], `LOGIN "ada" "secret"`)
			acc := s.account(s.accountID)
			s.must(acc.Run(s.Context(), connpool.Want{Fresh: true}, true, func(c *imapclient.Conn) error { return c.Do(s.Context(), &imapclient.Noop{}) }))
			same(t, "second", st.came()[0], want)
			// A wrong password is refused even if there is a master user.
			st.set(func() { refuse = `LOGIN "ada" "other"` })
			_, err := s.Verify(s.Context(), netip.Addr{}, "ada", Credentials{User: "ada", Password: "other"})
			same(t, "wrong password", err, ErrCredentials)
			same(t, "logins", acc.logins, 1)
			st.came()
			s.must(acc.Run(s.Context(), connpool.Want{Fresh: true}, true, func(c *imapclient.Conn) error { return c.Do(s.Context(), &imapclient.Noop{}) }))
			same(t, "third", st.came()[0], want)
		})
	}
}

// TestLogins checks that an account stays open until its last login ends, and that none of its data
// stays in memory after that.
func TestLogins(t *testing.T) {
	oddServer(t, "", nil, func(o *ServerOptions) { o.Trust = 0 }, func(s *testStore, st *scriptedServer) {
		s.login()
		s.login()
		box := s.lookup("INBOX").ID
		acc := s.account(s.accountID)
		s.EndLogin(mailbox.AccountID{1}) // an unknown account
		s.EndLogin(s.accountID)
		s.lookup("INBOX")
		s.EndLogin(s.accountID)
		_, err := s.Lookup(s.Context(), s.accountID, "INBOX")
		s.kind(err, mailbox.NonExistent)
		_, err = s.Snapshot(s.Context(), box)
		s.kind(err, mailbox.NonExistent)
		if open, _ := st.count(); open != 0 {
			t.Errorf("%d connections are open", open)
		}
		_, err = acc.Get(s.Context(), connpool.Want{})
		s.kind(err, mailbox.Unavailable)
		same(t, "lacks", s.Traits(s.accountID).Lacks, ^mailstore.Ability(0))
		s.EndLogin(s.accountID)
		s.login()
		same(t, "ID", s.lookup("INBOX").ID, box)
		s.must(s.Ready(s.Context()))
		s.must(s.Close())
		if s.Ready(s.Context()) == nil {
			t.Error("ready after Close")
		}
		_, err = s.Verify(s.Context(), netip.Addr{}, "ada", Credentials{Password: "secret"})
		s.kind(err, mailbox.Unavailable)
	})
}

// TestLoginAgain checks that a client that comes back soon need not wait for the server, and that the
// account is closed when its password is no longer trusted.
func TestLoginAgain(t *testing.T) {
	oddServer(t, "", nil, func(o *ServerOptions) { o.Trust = time.Minute }, func(s *testStore, st *scriptedServer) {
		s.login()
		box := s.lookup("INBOX").ID
		s.EndLogin(s.accountID)
		st.came()
		time.Sleep(30 * time.Second)
		s.login()
		same(t, "commands", len(st.came()), 0)
		_, err := s.box(context.Background(), box, "test")
		s.must(err)
		time.Sleep(time.Minute) // a login keeps the account open for as long as it lasts
		s.lookup("INBOX")
		s.EndLogin(s.accountID)
		if s.HasAccount(s.accountID) {
			t.Error("the account is open although its password must be verified again")
		}
		s.login()
		s.EndLogin(s.accountID)
		time.Sleep(time.Minute + time.Second)
		synctest.Wait()
		if open, _ := st.count(); s.HasAccount(s.accountID) || open != 0 {
			t.Errorf("%d connections are open after the last logout", open)
		}
	})
}

// TestActing lets a user act for another user. Each one's further connections use their own credentials.
func TestActing(t *testing.T) {
	const ada, boss = `LOGIN "ada" "secret"`, "AUTHENTICATE PLAIN YWRhAGJvc3MAc2VjcmV0"
	oddServer(t, "SASL-IR", nil, func(o *ServerOptions) { o.Identities = true }, func(s *testStore, st *scriptedServer) {
		logins := map[string]mailbox.User{}
		for login, credentials := range map[string]Credentials{
			boss: {Identity: "ada", User: "boss", Password: "secret"},
			ada:  {User: "ada", Password: "secret"},
		} {
			user, err := s.Verify(s.Context(), netip.Addr{}, credentials.User, credentials)
			s.must(err)
			logins[login] = user
		}
		for want, user := range logins {
			st.came()
			sess := s.sessionOf(user.Credential, user.Account)
			s.must(sess.Run(s.Context(), connpool.Want{Fresh: true}, func(*imapclient.Conn) error { return nil }))
			same(t, "another connection", st.came()[0], want)
		}
	})
}
