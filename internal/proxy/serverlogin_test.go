package proxy

import (
	"encoding/base64"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A loginRecorder is an IMAP server that records logins. It refuses the password "wrong".
type loginRecorder struct {
	address string

	mu     sync.Mutex
	logins []string // mechanism and message, with | for the separators
}

func newLoginRecorder(t *testing.T) *loginRecorder {
	r := new(loginRecorder)
	r.address = scriptedIMAPWith(t, "IMAP4rev1 SASL-IR AUTH=PLAIN AUTH=OAUTHBEARER AUTH=XOAUTH2", r.answer)
	return r
}

func (r *loginRecorder) answer(command string) string {
	rest, ok := strings.CutPrefix(command, "AUTHENTICATE ")
	if !ok {
		return ""
	}
	mechanism, encoded, _ := strings.Cut(rest, " ")
	message, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return "BAD not base64"
	}
	login := mechanism + " " + strings.NewReplacer("\x00", "|", "\x01", "|").Replace(string(message))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logins = append(r.logins, login)
	if strings.HasSuffix(login, "|wrong") {
		return "NO [AUTHENTICATIONFAILED] no"
	}
	return ""
}

// take returns the logins since the previous call.
func (r *loginRecorder) take() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	logins := strings.Join(r.logins, ", ")
	r.logins = nil
	return logins
}

// refusalOf returns the meaning of an error of Verify.
func refusalOf(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, auth.ErrCredentials):
		return "credentials"
	case mailbox.KindOf(err) == mailbox.NoPerm:
		return "no permission"
	}
	return err.Error()
}

// TestLoginAtServer checks the names and credentials that the server gets for the login of a client.
func TestLoginAtServer(t *testing.T) {
	const ada = "ada@example.org"
	for what, c := range map[string]struct {
		keys        string
		name        string
		credentials auth.Credentials
		logins      string // that the server gets
		refusal     string
	}{
		"password": {
			name:        ada,
			credentials: auth.Credentials{User: "ada", Password: "secret"},
			logins:      "PLAIN |ada@example.org|secret",
		},
		"letter case": {
			name:        ada,
			credentials: auth.Credentials{User: "Ada@Example.org", Password: "secret"},
			logins:      "PLAIN |Ada@example.org|secret",
		},
		"letter case without a domain": {
			name:        ada,
			credentials: auth.Credentials{User: "ADA", Password: "secret"},
			logins:      "PLAIN |ADA@example.org|secret",
		},
		"full-width letters": {
			name:        ada,
			credentials: auth.Credentials{User: "ＡＤＡ@Example.ORG", Password: "secret"},
			logins:      "PLAIN |ada@example.org|secret",
		},
		"own identity": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret", Identity: ada},
			logins:      "PLAIN |ada@example.org|secret",
		},
		"own identity in another spelling": {
			name:        ada,
			credentials: auth.Credentials{User: "ADA@example.org", Password: "secret", Identity: ada},
			logins:      "PLAIN |ADA@example.org|secret",
		},
		"identity without a name": {
			keys:        "identities = true\nstrip_domain = true\n" + withMaster,
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret", Identity: "@example.org"},
			refusal:     "credentials",
		},
		"wrong password": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "wrong"},
			logins:      "PLAIN |ada@example.org|wrong",
			refusal:     "credentials",
		},
		"strip_domain": {
			keys:        "strip_domain = true",
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret"},
			logins:      "PLAIN |ada|secret",
		},
		"master user": {
			keys:        withMaster,
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret"},
			logins:      "PLAIN |ada@example.org|secret", // the server verifies the user all the same
		},
		"identity": {
			keys:        "identities = true\nstrip_domain = true",
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret", Identity: "bob@example.org"},
			logins:      "PLAIN bob|ada|secret",
		},
		"identity without permission": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Password: "secret", Identity: "bob@example.org"},
			refusal:     "no permission",
		},
		"name with a master separator": {
			name:        "ada@example.org*admin",
			credentials: auth.Credentials{User: "ada@example.org*admin", Password: "secret"},
			logins:      "PLAIN |ada@example.org*admin|secret",
		},
		"strip_domain and a master separator": {
			keys:        "strip_domain = true",
			name:        "ada@example.org*admin",
			credentials: auth.Credentials{User: "ada@example.org*admin", Password: "secret"},
			logins:      "PLAIN |ada*admin|secret",
		},
		"OAUTHBEARER": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Token: "token", Mechanism: "OAUTHBEARER"},
			logins:      "OAUTHBEARER n,a=ada@example.org,|auth=Bearer token||",
		},
		"XOAUTH2": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Token: "token", Mechanism: "XOAUTH2"},
			logins:      "XOAUTH2 user=ada@example.org|auth=Bearer token||",
		},
		"unknown mechanism": {
			name:        ada,
			credentials: auth.Credentials{User: ada, Token: "token", Mechanism: "X"},
			refusal:     "credentials",
		},
		"no name without the domain": {
			keys:        "strip_domain = true",
			name:        "@example.org",
			credentials: auth.Credentials{User: "@example.org", Password: "secret"},
			refusal:     "credentials",
		},
	} {
		t.Run(what, func(t *testing.T) {
			server := newLoginRecorder(t)
			p := start(t, "tls = 'none'\naddress = '"+server.address+"'\n"+c.keys, nil)
			_, err := p.Verify(t.Context(), client, c.name, c.credentials)
			if got := server.take(); got != c.logins || refusalOf(err) != c.refusal {
				t.Errorf("the server got %q, want %q; error %v, want %q", got, c.logins, err, c.refusal)
			}
		})
	}
}
