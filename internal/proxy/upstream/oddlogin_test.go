package upstream

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestLogIn checks which login commands Verify sends for different credentials, and which error it
// returns for each answer of the server.
func TestLogIn(t *testing.T) {
	const ada = "ada@example.org"
	password := imapclient.Password(ada, "x")
	login := []string{`LOGIN "ada@example.org" "x"`}
	for name, c := range map[string]struct {
		caps    string
		forward bool
		auth    imapclient.Auth
		refuse  string
		want    []string // the first commands
		err     error
		kind    mailbox.Kind
	}{
		"LOGIN": {auth: imapclient.Password(ada, "correct horse"), want: []string{`LOGIN "ada@example.org" "correct horse"`}},
		"PLAIN": {caps: "AUTH=PLAIN SASL-IR", auth: password, want: []string{"AUTHENTICATE PLAIN AGFkYUBleGFtcGxlLm9yZwB4"}},
		"identity": {caps: "SASL-IR", auth: imapclient.SASLPlain(ada, "bob", "x"),
			want: []string{"AUTHENTICATE PLAIN YWRhQGV4YW1wbGUub3JnAGJvYgB4"}},
		"XOAUTH2": {caps: "SASL-IR", auth: imapclient.XOAuth2(ada, "tok"),
			want: []string{"AUTHENTICATE XOAUTH2 dXNlcj1hZGFAZXhhbXBsZS5vcmcBYXV0aD1CZWFyZXIgdG9rAQE="}},
		"address": {caps: "ID", forward: true, auth: password,
			want: []string{`ID ("x-originating-ip" "192.0.2.7" "name" "Starling")`, login[0], `ID ("name" "Starling")`}},
		"refused":                {auth: password, refuse: "NO [AUTHENTICATIONFAILED] no", err: ErrCredentials, want: login},
		"refused without a code": {auth: password, refuse: "NO LOGIN failed.", err: ErrCredentials, want: login},
		"expired":                {auth: password, refuse: "NO [EXPIRED] no", err: ErrExpired, want: login},
		"disabled":               {auth: password, refuse: "NO [CONTACTADMIN] no", err: ErrDisabled, want: login},
		"not authorised":         {auth: password, refuse: "NO [AUTHORIZATIONFAILED] no", kind: mailbox.NoPerm, want: login},
		"too many":               {auth: password, refuse: "NO [LIMIT] no", kind: mailbox.Limit, want: login},
		"in use":                 {auth: password, refuse: "NO [INUSE] no", kind: mailbox.InUse, want: login},
		"out of order":           {auth: password, refuse: "NO [UNAVAILABLE] no", kind: mailbox.Unavailable, want: login},
		"nonsense":               {auth: password, refuse: "BAD what", kind: mailbox.Unavailable, want: login},
		"hangs up":               {auth: password, refuse: "\x00", kind: mailbox.Unavailable, want: login},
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
			oddServer(t, c.caps, reply, func(o *ServerOptions) { o.Forward = c.forward }, func(s *testStore, st *scriptedServer) {
				l := s.LoginOf(netip.MustParseAddr("::ffff:192.0.2.7"), ada, "")
				l.Auth = c.auth
				u, err := s.LogIn(s.Context(), l)
				if c.kind != 0 {
					s.kind(err, c.kind)
				} else if !errors.Is(err, c.err) {
					t.Errorf("error %v, want %v", err, c.err)
				}
				if err == nil && (u.Name != ada || u.Account != AccountID("mail", ada)) {
					t.Errorf("another account: %+v", u)
				}
				came := st.came()
				same(t, "commands", came[:min(len(came), len(c.want))], c.want)
				if err != nil && len(s.accounts) > 0 {
					t.Error("the account is open after a failed login")
				}
			})
		})
	}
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
			o.Trust = 0
		}, func(s *testStore, st *scriptedServer) {
			st.checkable = true
			s.master = &Master{User: "root", Password: "toor", Separator: separator}
			s.login()
			same(t, "first", st.came()[0], `LOGIN "ada" "secret"`)
			acc := s.account(s.accountID)
			s.must(s.another())
			same(t, "second", st.came()[0], want)
			// A wrong password is refused even if there is a master user.
			st.set(func() { refuse = `LOGIN "ada" "other"` })
			_, err := s.LogIn(s.Context(), s.adaLogin("other"))
			same(t, "wrong password", err, ErrCredentials)
			same(t, "logins", acc.logins, 1)
			st.came()
			s.must(s.another())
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
		sess := s.latestSession(s.accountID)
		s.EndLogin(mailbox.AccountID{1}) // an unknown account
		s.EndLogin(s.accountID)
		s.lookup("INBOX")
		s.EndLogin(s.accountID)
		_, err := s.Lookup(s.Context(), s.accountID, "INBOX")
		s.kind(err, mailbox.Unavailable)
		_, err = s.Snapshot(s.Context(), box)
		s.kind(err, mailbox.Unavailable)
		same(t, "accounts and mailboxes in memory", len(s.accounts)+len(s.boxes)+len(s.tracked), 0)
		if open, _ := st.count(); open != 0 {
			t.Errorf("%d connections are open", open)
		}
		_, err = sess.Get(s.Context(), connpool.Need{})
		s.kind(err, mailbox.Unavailable)
		same(t, "lacks", s.traits().Lacks, ^mailstore.Ability(0))
		s.EndLogin(s.accountID)
		s.login()
		same(t, "ID", s.lookup("INBOX").ID, box)
		s.must(s.Ready(s.Context()))
		s.must(s.Close())
		if s.Ready(s.Context()) == nil {
			t.Error("ready after Close")
		}
		_, err = s.LogInAs(s.Context(), "ada", "secret")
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
		_, err := s.box(s.Context(), box, "test")
		s.must(err)
		time.Sleep(time.Minute) // a login keeps the account open for as long as it lasts
		s.lookup("INBOX")
		s.EndLogin(s.accountID)
		if s.HasAccount(s.accountID) {
			t.Error("the account is open although its password must be verified again")
		}
		s.login()
		s.EndLogin(s.accountID)
		synctest.Sleep(time.Minute + time.Second)
		if open, _ := st.count(); s.HasAccount(s.accountID) || open != 0 {
			t.Errorf("%d connections are open after the last logout", open)
		}
	})
}

// TestActing lets a user act for another user. Each one's further connections use their own credentials.
func TestActing(t *testing.T) {
	const ada, boss = `LOGIN "ada" "secret"`, "AUTHENTICATE PLAIN YWRhAGJvc3MAc2VjcmV0"
	oddServer(t, "SASL-IR", nil, nil, func(s *testStore, st *scriptedServer) {
		logins := map[string]auth.Login{}
		acting := s.adaLogin("")
		acting.Name = "boss"
		acting.Login = connpool.Login{Auth: imapclient.SASLPlain("ada", "boss", "secret"), Acting: true}
		for login, l := range map[string]RoutedLogin{boss: acting, ada: s.adaLogin("secret")} {
			user, err := s.LogIn(s.Context(), l)
			s.must(err)
			logins[login] = user
		}
		for want, user := range logins {
			st.came()
			sess := s.sessionOf(user.Credential, user.Account)
			s.must(sess.Run(s.Context(), connpool.Need{Fresh: true}, func(*imapclient.Conn) error { return nil }))
			same(t, "another connection", st.came()[0], want)
		}
	})
}
