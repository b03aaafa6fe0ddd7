package grant

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

var (
	oldKey  = strings.Repeat("A", 43) + "="
	nextKey = strings.Repeat("B", 42) + "A="
)

func fails(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("%v, want an error with %q", err, part)
	}
}

func TestKey(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s, path := w.node(), w.config.Proxy.OAuthKeyFile
		w.signIn(s)
		w.expect(s, ada, "access-1")
		list, err := s.List(t.Context())
		must(t, err)
		stored := w.entries[accountOf(ada)]
		if text := fmt.Sprintf("%s %+v", stored, list); strings.Contains(text, "refresh-") || strings.Contains(text, "access-") {
			t.Error(text)
		}
		if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
			t.Errorf("%v, %v", info, err)
		}

		must(t, os.Rename(path, path+".away"))
		w.expect(s, ada, NoKey)
		fails(t, s.Prepare(t.Context(), ada), "restore the file")
		w.writeKeys("short")
		fails(t, Check(w.config), "line 1 is not a key")
		w.writeKeys(oldKey)
		w.expect(s, ada, NoKey)
		if list, _ := s.List(t.Context()); list[0].State != NoKey || !bytes.Equal(stored, w.entries[accountOf(ada)]) {
			t.Errorf("%+v", list)
		}
		s.Start(Hooks{Restored: func() {}})
		time.Sleep(time.Second)
		must(t, os.Rename(path+".away", path))
		before := s.Problems()
		w.expect(s, ada, "access-1")
		time.Sleep(time.Second)
		if len(before) != 1 || len(s.Problems()) != 0 {
			t.Errorf("before the key is back: %+v; afterwards: %+v", before, s.Problems())
		}

		// Tokens cannot be moved to another user.
		w.set(func() {
			w.entries[accountOf("bob@example.org")] = bytes.ReplaceAll(stored, []byte("ada@"), []byte("bob@"))
		})
		w.expect(s, "bob@example.org", NoKey)
	})
}

func TestSharedStoreGetsNoKeyByItself(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		must(t, Check(w.config))
		w.config.Store.Kind = config.StorePostgres
		fails(t, Check(w.config), "all nodes need the same one")
		fails(t, w.node().Prepare(t.Context(), ada), "all nodes need the same one")
	})
}

func TestNoSignInWithAnotherNodesKey(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.config.Store.Kind = config.StorePostgres
		w.writeKeys(oldKey)
		s := w.node()
		w.signIn(s)
		w.signIn(s)
		w.writeKeys(nextKey)
		fails(t, s.Put(t.Context(), ada, SignIn{RefreshToken: "refresh-1"}), "opens none of the grants")
		_, err := s.Remove(t.Context(), ada)
		must(t, err)
		w.signIn(s)
	})
}

func TestKeyRotation(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeKeys(oldKey)
		s := w.node()
		w.signIn(s)
		w.writeKeys("# new", nextKey, oldKey)
		s.refreshUnused()
		w.writeKeys(nextKey)
		w.expect(s, ada, "access-1")
	})
}

func FuzzParseKeys(f *testing.F) {
	f.Add("# comment\r\n" + oldKey + "\n\n" + nextKey)
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := parseKeys(text)
		if err != nil {
			return
		}
		plain, err := keys.open(ada, keys.seal(ada, secrets{RefreshToken: "r"}))
		if err != nil || plain.RefreshToken != "r" {
			t.Error(plain, err)
		}
	})
}

func TestTokensGoOnlyToTheirProvider(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.signIn(w.node())
		w.config.Upstreams[0].OAuth.Issuer = "http://127.0.0.1:2"
		s := w.node()
		w.expect(s, ada, Missing)
		removed, err := s.Remove(t.Context(), ada)
		if err != nil || removed.Revoked || w.asked() != 0 {
			t.Errorf("%+v, %v, %d requests", removed, err, w.asked())
		}
	})
}

func TestDelegate(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const sales = "sales@example.org"
		s, ctx := w.node(), t.Context()
		fails(t, s.Delegate(ctx, sales, ada), "has not signed in")
		w.signIn(s)
		fails(t, s.Delegate(ctx, ada, ada), "another user")
		fails(t, s.Delegate(ctx, sales, "ada@elsewhere.example"), "another user")
		fails(t, s.Delegate(ctx, "private@example.org", ada), "but not connected")
		must(t, s.Delegate(ctx, sales, ada))
		fails(t, s.Delegate(ctx, "third@example.org", sales), "a shared mailbox itself")
		must(t, s.Put(ctx, "bob@example.org", SignIn{RefreshToken: "refresh-bob"}))
		fails(t, s.Delegate(ctx, "bob@example.org", ada), "imapd oauth remove")
		w.expect(s, sales, "access-1")
		w.expect(s, "private@example.org", Missing)

		s.scan(Hooks{Restored: func() {}})
		for user, want := range map[string]string{
			ada:                     "own grant of 2000-01-01, last refreshed at 2000-01-01 00:00 UTC",
			sales:                   "the grant of the delegate " + ada,
			"private@example.org":   "imapd oauth login private@example.org",
			"ada@elsewhere.example": "",
		} {
			if got := strings.Join(s.Explain(user), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("%s: %q", user, got)
			}
		}
	})
}

func TestClientsEndWithTheirGrant(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const sales = "sales@example.org"
		w.config.Upstreams[0].OAuth.Provider = config.ProviderGoogle
		a, b := w.node(), w.node()
		var ended []string
		restored := 0
		b.Start(Hooks{
			Ended:    func(user string, why *mailbox.Error) { w.set(func() { ended = append(ended, user+" "+why.Code) }) },
			Restored: func() { w.set(func() { restored++ }) },
		})
		synctest.Wait() // the first scan must not see only one of the two grants
		settle := func(wantRestored int, wantEnded ...string) {
			t.Helper()
			time.Sleep(4 * scanPause)
			w.set(func() {
				slices.Sort(ended)
				if !slices.Equal(slices.Compact(ended), wantEnded) || restored != wantRestored {
					t.Errorf("ended %q, restored %d times", ended, restored)
				}
				ended = nil
			})
		}
		w.signIn(a)
		must(t, a.Delegate(t.Context(), sales, ada))
		w.expect(b, ada, "access-1")
		w.expect(b, sales, "access-1")
		settle(1)

		w.set(func() { w.current = 0 })
		time.Sleep(time.Hour)
		w.expect(a, ada, Revoked)
		settle(1, ada+" ALERT", sales+" ALERT")
		if !slices.Contains(b.Stats(), Count{"cloud", Revoked, 2}) || !slices.Contains(b.Stats(), Count{"cloud", OK, 0}) {
			t.Error(b.Stats())
		}

		w.signIn(a)
		w.expect(b, ada, "access-2")
		settle(2)
		removed, err := a.Remove(t.Context(), ada)
		if last := w.requests[len(w.requests)-1]; err != nil || !removed.Revoked || !slices.Equal(removed.Shared, []string{sales}) || last.Get("token") != "refresh-2" {
			t.Errorf("%+v, %v, %v", removed, err, last)
		}
		settle(2, ada+" ALERT")
		_, err = a.Remove(t.Context(), ada)
		fails(t, err, "there is no OAuth grant")
	})
}

func TestUnusedGrantStaysAlive(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for range 2 {
			w.node().Start(Hooks{Restored: func() {}})
		}
		w.signIn(w.listeners[0])
		synctest.Sleep(keepAlive + time.Hour)
		if w.asked() != 1 {
			t.Errorf("%d requests", w.asked())
		}
	})
}

func TestPutRefuses(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		fails(t, s.Put(t.Context(), "ada@elsewhere.example", SignIn{RefreshToken: "r"}), "no [[upstream]]")
		fails(t, s.Put(t.Context(), ada, SignIn{}), "no refresh token")
		w.signIn(s)
		w.config.Upstreams[0].OAuth.Application = true
		fails(t, s.Prepare(t.Context(), ada), "nobody signs in")
		if list, _ := s.List(t.Context()); len(list) != 2 || !list[0].Application || list[1].State != Unused {
			t.Errorf("%+v", list)
		}
	})
}

func TestApplication(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		o := &w.config.Upstreams[0].OAuth
		o.Application, o.Tenant = true, "example.org"
		s := w.node()
		w.refusal = `401 {"error":"invalid_client","error_description":"AADSTS7000215: Invalid client secret provided."}`
		s.refreshApplications()
		if p := s.Problems(); len(p) != 1 || p[0].State != ClientRefused || !strings.Contains(p[0].Remedy, "Secret ID") {
			t.Errorf("%+v", p)
		}
		w.refusal = ""
		time.Sleep(clientPause)
		w.expect(s, ada, "access-1")
		w.expect(s, "bob@example.org", "access-1")
		r := w.requests[1]
		if r.Get("scope") != "https://outlook.office365.com/.default" || r.Get("path") != "/example.org/oauth2/v2.0/token" || len(w.entries) != 0 {
			t.Error(r)
		}
	})
}

func TestServiceAccount(t *testing.T) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	key := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)})
	text, err := json.Marshal(map[string]string{"client_email": "bridge@project.example", "private_key": string(key)})
	must(t, err)
	file := filepath.Join(t.TempDir(), "account.json")
	simulate(t, func(t *testing.T, w *world) {
		o := &w.config.Upstreams[0].OAuth
		o.Provider, o.Application, o.ServiceAccountFile = config.ProviderGoogle, true, file
		must(t, os.WriteFile(file, []byte(`{"installed":{}}`), 0o600))
		fails(t, Check(w.config), "upstream[0].oauth.service_account_file")
		must(t, os.WriteFile(file, text, 0o600))
		s := w.node()
		w.expect(s, ada, "access-1")
		w.expect(s, "bob@example.org", "access-2")
		claims, err := base64.RawURLEncoding.DecodeString(strings.Split(w.requests[1].Get("assertion"), ".")[1])
		if err != nil || !bytes.Contains(claims, []byte(`"sub":"bob@example.org"`)) {
			t.Errorf("%s, %v", claims, err)
		}

		w.refusal = `400 {"error":"invalid_grant","error_description":"Invalid email or User ID"}`
		w.expect(s, "nobody@example.org", ClientRefused)
		if p := s.Problems(); len(p) != 1 || !slices.Equal(p[0].Users, []string{"nobody@example.org"}) {
			t.Errorf("%+v", p)
		}
	})
}

func TestWithoutBridge(t *testing.T) {
	c := config.Default()
	c.Upstreams = []config.Upstream{config.DefaultUpstream()}
	c.Store.Kind = config.StorePostgres
	s := New(Options{Config: func() *config.Config { return c }, UpstreamOf: func(string) *config.Upstream { return &c.Upstreams[0] }})
	defer s.Close()
	must(t, Check(c))
	list, err := s.List(t.Context())
	if err != nil || len(list)+len(s.Stats()) != 0 || s.Serves(ada) {
		t.Errorf("%v, %v, %v", list, err, s.Stats())
	}
	_, err = s.Remove(t.Context(), ada)
	fails(t, err, "there is no OAuth grant")
	_, err = s.Source(ada, "imap").Token(t.Context())
	fails(t, err, `not in an [[upstream]] with login = "oauth"`)
}

func TestStoreOutageEndsNoClient(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.expect(s, ada, "access-1")
		w.set(func() { w.storeDown = true })
		s.scan(Hooks{Ended: func(string, *mailbox.Error) { t.Error("the clients end") }})
	})
}
