package proxy

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

const withMaster = "login = 'master'\nmaster_user = 'root'\nmaster_password = 'master'\n"

// TestActingNeedsIdentities: a user may act for another one only if the backend allows it.
func TestActingNeedsIdentities(t *testing.T) {
	l := Login{Name: "ada@example.org", User: "ada", Password: "secret", Identity: "bob@example.org"}
	if r, err := start(t, "address = '127.0.0.1:1'", nil).Route(t.Context(), l); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("by default: %s", describe(r, err))
	}
	if r, err := start(t, "address = '127.0.0.1:1'\nidentities = true", nil).Route(t.Context(), l); err != nil || r.Name != l.Identity {
		t.Errorf("with identities: %s", describe(r, err))
	}
}

// TestMasterOnlyIfVerified: the passthrough logs in as the master user only if the lookup has verified the
// client's password. Otherwise the server must see this password.
func TestMasterOnlyIfVerified(t *testing.T) {
	p := start(t, withMaster+"pop3 = ':995'", passwdFile(t, "ada:{PLAIN}secret | host=127.0.0.1\nbob: | host=127.0.0.1\n"))
	for user, want := range map[string]string{"ada": "ada@example.org\x00root\x00master", "bob": "\x00bob@example.org\x00secret"} {
		c := auth.Credentials{User: user, Password: "secret", Protocol: auth.ProtocolPOP3}
		to, err := p.PassThrough(t.Context(), p.auth, client, c, func(context.Context, *passthrough.Target) error { return nil })
		must(t, err)
		if string(to.Initial) != want {
			t.Errorf("%s: the server gets %q, want %q", user, to.Initial, want)
		}
	}
}

// TestEmptyNameOnTheServer: a name that is empty without its domain would open the master user's own mail.
func TestEmptyNameOnTheServer(t *testing.T) {
	p := start(t, withMaster+"address = '127.0.0.1:1'\nstrip_domain = true\nidentities = true", nil)
	for _, names := range [][2]string{{"@example.org", ""}, {"ada@example.org", "@example.org"}, {"@example.org", "ada@example.org"}} {
		l := Login{Name: names[0], User: names[0], Identity: names[1], Password: "secret"}
		if r, err := p.Route(t.Context(), l); !errors.Is(err, auth.ErrCredentials) {
			t.Errorf("%q for %q: %s", names[0], names[1], describe(r, err))
		}
	}
}
