package upstream

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A recorded connection records its writes.
type recorded struct {
	net.Conn
	writes *[]string
}

func (c recorded) Write(b []byte) (int, error) {
	*c.writes = append(*c.writes, string(b))
	return c.Conn.Write(b)
}

// TestLoginWaits checks that a login takes two round trips after the greeting, and one more if the
// server does not send its namespaces.
func TestLoginWaits(t *testing.T) {
	for name, c := range map[string]struct {
		namespace, delimiter string
		asks                 bool // a LIST for the delimiter is needed
	}{
		"namespaces":      {"* NAMESPACE ((\"INBOX.\" \".\")) NIL NIL\n$ OK done\n", ".", false},
		"refused":         {"$ NO not now\n", "/", true},
		"no personal one": {"* NAMESPACE NIL NIL NIL\n$ OK done\n", "/", true},
	} {
		t.Run(name, func(t *testing.T) {
			var writes []string
			reply := func(command string) string {
				switch verb, _, _ := strings.Cut(command, " "); verb {
				case "LOGIN":
					return "$ OK [CAPABILITY IMAP4rev1 ID ENABLE QRESYNC NAMESPACE] in\n"
				case "NAMESPACE":
					return c.namespace
				}
				return ""
			}
			oddServer(t, "IDLE", reply, func(o *ServerOptions) {
				connect := o.Dialer.Connect
				o.Dialer.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
					nc, err := connect(ctx, network, addr)
					return recorded{nc, &writes}, err
				}
			}, func(s *testStore, _ *scriptedServer) {
				s.login()
				same(t, "delimiter", s.latestSession(s.accountID).delimiter, c.delimiter)
			})
			want := []string{"s1 LOGIN", "s2 ID", "s5 LIST"}
			if !c.asks {
				want = want[:2]
			}
			for i, w := range writes {
				if i >= len(want) || !strings.HasPrefix(w, want[i]) {
					t.Fatalf("writes %q", writes)
				}
			}
			if len(writes) != len(want) || !strings.Contains(writes[1], "\r\ns3 ENABLE CONDSTORE QRESYNC\r\ns4 NAMESPACE\r\n") {
				t.Errorf("writes %q", writes)
			}
		})
	}
}

// Dovecot ignores an address with a zone, and would apply allow_nets to the address of the node.
func TestLinkLocalAddressForDovecot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		st := newLoginServer(t, "ID", nil)
		st.hello = "Dovecot ready."
		s := openTestStore(t, options(st.o.Dialer))
		defer s.Close()
		_, err := s.LogIn(s.Context(), s.LoginOf(netip.MustParseAddr("fe80::2%eth0"), "ada", "secret"))
		s.must(err)
		same(t, "ID", st.heard(`ID ("x-originating-ip" "fe80::2" "name" "Starling")`), 1)
	})
}

// TestAddressForDovecot checks that Dovecot always gets the client's address, and other servers
// only if Options.Forward is set.
func TestAddressForDovecot(t *testing.T) {
	for hello, want := range map[string]int{"Dovecot (Debian) ready.": 1, "Courier-IMAP ready.": 0} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			st := newLoginServer(t, "ID", nil)
			st.hello = hello
			s := openTestStore(t, options(st.o.Dialer))
			defer s.Close()
			_, err := s.LogIn(s.Context(), s.LoginOf(netip.MustParseAddr("192.0.2.7"), "ada", "secret"))
			s.must(err)
			same(t, hello, st.heard(`ID ("x-originating-ip" "192.0.2.7" "name" "Starling")`), want)
		})
	}
}

// TestAddressForDisguisedDovecot: with its own greeting, Dovecot is known by its capabilities. If these
// differ too, it is known by its answer to ID, and the login is repeated with the address.
func TestAddressForDisguisedDovecot(t *testing.T) {
	for _, c := range []struct {
		caps, name        string
		addresses, logins int
	}{
		{"ID LOGIN-REFERRALS", "", 1, 1},
		{"ID", "Dovecot", 1, 2},
		{"ID", "Zimbra", 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			st := newLoginServer(t, c.caps, func(command string) string {
				if strings.HasPrefix(command, "ID ") {
					return `* ID ("name" "` + c.name + `")` + "\n$ OK done\n"
				}
				return ""
			})
			st.hello = "Example Mail ready."
			s := openTestStore(t, options(st.o.Dialer))
			defer s.Close()
			_, err := s.LogIn(s.Context(), s.LoginOf(netip.MustParseAddr("192.0.2.7"), "ada", "secret"))
			s.must(err)
			commands := strings.Join(st.came(), "\n")
			same(t, commands, strings.Count(commands, `"x-originating-ip" "192.0.2.7"`), c.addresses)
			same(t, commands, strings.Count(commands, "LOGIN "), c.logins)
		})
	}
}

// TestLoginWithoutAccess checks that a login does not count as successful if the server answers BAD
// to all later commands. A wrong password must neither join the user's logins nor be stored for
// further connections.
func TestLoginWithoutAccess(t *testing.T) {
	for _, caps := range []string{"ID NAMESPACE", "ID", ""} {
		wrong := false
		oddServer(t, caps, func(command string) string {
			if strings.HasPrefix(command, "LOGIN") {
				wrong = strings.Contains(command, "wrong")
			} else if wrong {
				return "$ BAD User is authenticated but not connected.\n"
			}
			return ""
		}, nil, func(s *testStore, st *scriptedServer) {
			try := func() {
				t.Helper()
				_, err := s.LogInAs(s.Context(), "ada", "wrong")
				s.kind(err, mailbox.Unavailable)
			}
			try()
			same(t, "logged in", len(s.accounts), 0)
			s.login()
			try()
			acc := s.account(s.accountID)
			same(t, "logins", acc.logins, 1)
			same(t, "sessions", len(acc.sessions), 1)
			st.set(func() { wrong = false })
			s.must(s.another())
		})
	}
}

// TestOneBackEndDown: the backend answers the login of one user with UNAVAILABLE, as a proxy does
// if it cannot reach the server with this user's mail. Other users must still be able to log in.
func TestOneBackEndDown(t *testing.T) {
	oddServer(t, "", func(command string) string {
		if strings.HasPrefix(command, `LOGIN "bob"`) {
			return "$ NO [UNAVAILABLE] Account is temporarily unavailable.\n"
		}
		return ""
	}, nil, func(s *testStore, _ *scriptedServer) {
		for range 3 {
			_, err := s.LogInAs(s.Context(), "bob", "secret")
			s.kind(err, mailbox.Unavailable)
			s.login()
			s.EndLogin(s.accountID)
		}
	})
}
