package upstream

import (
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func TestWatchSelectsAtCourier(t *testing.T) {
	for _, test := range []struct {
		greeting string
		relayed  bool
		want     string
	}{
		{"Courier-IMAP ready.", false, "SELECT"},
		{"Courier-IMAP ready.", true, "EXAMINE"},
		{"Dovecot ready.", false, "EXAMINE"},
	} {
		login := RoutedLogin{Account: "ada", Auth: imapclient.PasswordLogin("ada", "secret")}
		configure := func(o *ServerOptions) {
			o.Relayed = test.relayed
			login.Upstream = o.Name
		}
		oddServer(t, "UIDPLUS", nil, configure, func(s *testStore, st *scriptedServer) {
			st.set(func() { st.hello = test.greeting })
			s.must(s.Peek(s.Context(), login, func(p *Peeker) error {
				_, err := p.OpenFirst(s.Context(), &mailstore.Info{Name: mailbox.Inbox, UIDValidity: 7}, imap.UIDSetNum(1))
				return err
			}))
			commands := st.take()
			if !slices.ContainsFunc(commands, func(command string) bool { return strings.HasPrefix(command, test.want) }) {
				s.Errorf("%+v: got %q", test, commands)
			}
		})
	}
}
