package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// TestUnknownRecipient checks that mail bounces only if no mistake of the operator explains the
// missing user, and that the status and check-config name the mistake.
func TestUnknownRecipient(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*config.Config) error
		noUsers bool
		cause   string // empty: the mail bounces
	}{
		"working store": {},
		"empty store":   {noUsers: true, cause: "has no users"},
		"no store.kind": {cause: "store.postgres.dsn is set", change: func(c *config.Config) error {
			c.Store.Postgres.DSN = "postgres://127.0.0.1:1/mail"
			return nil
		}},
		"former node on PostgreSQL": {cause: "has used this data directory", change: func(c *config.Config) error {
			return os.WriteFile(filepath.Join(c.Server.DataDir, traceName), nil, 0o600)
		}},
		"upstream without lmtp": {cause: "has no key lmtp", change: func(c *config.Config) error {
			c.Upstreams = []config.Upstream{{Name: "old", Address: "127.0.0.1:1", Users: []string{"bob@*"}, Connections: 1}}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			conf := config.Default()
			conf.Server.DataDir = t.TempDir()
			conf.Server.Hostname = "test.example"
			conf.Auth.Argon2Memory, conf.Auth.Argon2Time = 8<<10, 1
			if c.change != nil {
				if err := c.change(conf); err != nil {
					t.Fatal(err)
				}
			}
			warned := strings.Join(deliveryWarnings(conf), "\n")
			n, _ := startQuiet(t, conf)
			deliver := func(to string) error {
				return n.lmtp.Deliver(t.Context(), to, "", strings.NewReader("Subject: hello\r\n\r\nx\r\n"))
			}
			if !c.noUsers {
				if _, err := n.local.AddUser(t.Context(), mailbox.User{Name: "ada@example.org"}, nil); err != nil {
					t.Fatal(err)
				}
				if err := deliver("ada+lists@example.org"); err != nil {
					t.Errorf("a known user: %v", err)
				}
				if !strings.Contains(warned, c.cause) || c.cause == "" && warned != "" {
					t.Errorf("warnings: %q", warned)
				}
			}
			want := mailbox.Unavailable
			if c.cause == "" {
				want = mailbox.NonExistent
			}
			if err := deliver("bob"); mailbox.KindOf(err) != want {
				t.Errorf("an unknown user without a domain: %v, want kind %v", err, want)
			}
			if err := deliver("bob@example.org"); mailbox.KindOf(err) != want {
				t.Errorf("an unknown user: %v, want kind %v", err, want)
			}
			problems := n.problems()
			if c.cause == "" && len(problems) > 0 || c.cause != "" && (len(problems) != 1 || !strings.Contains(problems[0].Cause, c.cause)) {
				t.Errorf("problems: %+v", problems)
			}
		})
	}
}

// TestWrongDefaultDomain checks that mail waits if another auth.default_domain would find its user.
func TestWrongDefaultDomain(t *testing.T) {
	for name, c := range map[string]struct {
		domain            string
		names             []string // of one user
		upstream          string   // a pattern
		deferred, bounced []string
	}{
		"forgotten": {
			names:    []string{"ada@example.org", "info@example.org", "root"},
			deferred: []string{"ada", "Info+lists"},
			bounced:  []string{"bob", "ada@example.net"},
		},
		"forgotten, with a catch-all": {
			names:    []string{"ada@example.org", "*@example.org"},
			deferred: []string{"bob"},
		},
		"forgotten in a proxy": {
			upstream: "a*@example.org",
			deferred: []string{"ada@example.net", "ada"},
			bounced:  []string{"bob", "bob@Example.org"},
		},
		"mistyped": {
			domain:   "example.com",
			names:    []string{"ada@example.org"},
			deferred: []string{"ada"},
			bounced:  []string{"bob", "ada@example.com"},
		},
		"added later": {
			domain:   "example.org",
			names:    []string{"ada"},
			deferred: []string{"ada", "ada+lists@example.org"},
			bounced:  []string{"bob@example.org"},
		},
		"right": {
			domain:  "example.org",
			names:   []string{"ada@example.org", "bob@example.net"},
			bounced: []string{"bob"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			conf := load(t, "")
			conf.Auth.DefaultDomain = c.domain
			if c.upstream != "" {
				conf.Store.Kind = config.StoreNone
				conf.Upstreams = []config.Upstream{{Name: "old", Address: "127.0.0.1:1", Users: []string{c.upstream}, Connections: 1}}
			}
			n, _ := startQuiet(t, conf)
			if len(c.names) > 0 {
				if _, err := n.local.AddUser(t.Context(), mailbox.User{Name: c.names[0], Aliases: c.names[1:]}, nil); err != nil {
					t.Fatal(err)
				}
			}
			expect := func(addresses []string, want mailbox.Kind) {
				for _, to := range addresses {
					err := n.lmtp.Deliver(t.Context(), to, "", strings.NewReader("Subject: hello\r\n\r\nx\r\n"))
					if mailbox.KindOf(err) != want {
						t.Errorf("%s: %v, want kind %v", to, err, want)
					}
				}
			}
			expect(c.bounced, mailbox.NonExistent)
			if problems := n.problems(); len(problems) > 0 {
				t.Errorf("problems after bounces: %+v", problems)
			}
			expect(c.deferred, mailbox.Unavailable)
			problems := n.problems()
			if len(c.deferred) > 0 && (len(problems) != 1 || !strings.Contains(problems[0].Cause, "auth.default_domain")) {
				t.Errorf("problems: %+v", problems)
			}
		})
	}
}

func TestUpstreamLMTPWithoutListener(t *testing.T) {
	conf := config.Default()
	conf.Server.DataDir = t.TempDir()
	conf.Upstreams = []config.Upstream{{Name: "old", LMTP: "127.0.0.1:24"}}
	conf.Listen = []config.Listen{{Protocol: config.ProtocolLMTP}}
	if got := deliveryWarnings(conf); len(got) > 0 {
		t.Errorf("with a listener: %q", got)
	}
	conf.Listen = nil
	if got := deliveryWarnings(conf); len(got) != 1 || !strings.Contains(got[0], "no LMTP listener") {
		t.Errorf("without listeners: %q", got)
	}
}
