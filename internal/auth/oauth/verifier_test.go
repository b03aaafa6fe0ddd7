package oauth

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// reasonOf returns "" for an accepted token, "unavailable" if the token could not be checked, and
// otherwise the reason and the value that was found in the token.
func reasonOf(t *testing.T, err error) string {
	t.Helper()
	refused, ok := errors.AsType[*auth.TokenError](err)
	switch {
	case err == nil:
		return ""
	case mailbox.KindOf(err) == mailbox.Unavailable:
		return "unavailable"
	case !ok || !errors.Is(err, auth.ErrCredentials):
		t.Fatalf("unexpected error %v", err)
	}
	return strings.TrimSpace(refused.Reason + " " + refused.Found)
}

// TestClaims: a token is accepted only if it was issued by this provider, for this service and this
// program, to a user with a verified address, and has not expired.
func TestClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t)
		v := p.verifier(func(o *Options) { o.Clients, o.Scopes = []string{"thunderbird"}, []string{"mail"} })
		now := time.Now().Unix()
		for _, c := range []struct {
			change map[string]any
			want   string
		}{
			{nil, ""},
			{map[string]any{"aud": []string{"account", "imap"}}, ""},
			{map[string]any{"azp": nil, "client_id": "thunderbird"}, ""},
			{map[string]any{"scope": nil, "scp": []string{"mail"}}, ""},
			{map[string]any{"email_verified": nil}, ""},
			{map[string]any{"nbf": now + 30}, ""}, // the clocks may differ
			{map[string]any{"iss": "https://other.example"}, "token-issuer https://other.example"},
			{map[string]any{"iss": issuer + "/"}, "token-issuer " + issuer + "/"},
			{map[string]any{"exp": now}, "token-expired " + time.Unix(now, 0).UTC().Format("2006-01-02T15:04:05Z")},
			{map[string]any{"exp": nil}, "token-without-expiry"},
			{map[string]any{"exp": now, "aud": "other"}, "token-audience other"},
			{map[string]any{"nbf": now + 120}, "token-not-valid-yet " + time.Unix(now+120, 0).UTC().Format("2006-01-02T15:04:05Z")},
			{map[string]any{"aud": `other "service"`}, "token-audience other,_service_"},
			{map[string]any{"aud": nil}, "token-audience"},
			{map[string]any{"azp": "calendar"}, "token-client calendar"},
			{map[string]any{"azp": nil}, "token-client"},
			{map[string]any{"scope": "openid"}, "token-scope openid"},
			{map[string]any{"email": nil}, "token-without-user email"},
			{map[string]any{"email": []string{"ada@example.org"}}, "token-without-user email"},
			{map[string]any{"email_verified": false}, "token-email-unverified ada@example.org"},
			{map[string]any{"email_verified": "False"}, "token-email-unverified ada@example.org"},
			{map[string]any{"email_verified": 0}, "token-email-unverified ada@example.org"},
			{map[string]any{"email_verified": "True"}, ""},
			{map[string]any{"email_verified": 1}, ""},
			{map[string]any{"token_type": "Bearer"}, ""},
			{map[string]any{"token_type": "refresh_token"}, "token-invalid refresh_token"},
			{map[string]any{"email_verified": "false"}, "token-email-unverified ada@example.org"},
		} {
			got, err := v.Verify(t.Context(), p.token(c.change))
			if reason := reasonOf(t, err); reason != c.want {
				t.Errorf("%v: refused with %q, want %q", c.change, reason, c.want)
			}
			if c.want == "" && (got.User != "ada@example.org" || got.Expires.Unix() != now+3600) {
				t.Errorf("%v: got %v", c.change, got)
			}
		}
		if _, err := p.verifier(func(o *Options) { o.UnverifiedEmail = true }).Verify(t.Context(), p.token(map[string]any{"email_verified": false})); err != nil {
			t.Errorf("with UnverifiedEmail: %v", err)
		}
		if got, err := p.verifier(func(o *Options) { o.KeepConnections = true }).Verify(t.Context(), p.token(nil)); err != nil || !got.Expires.IsZero() {
			t.Errorf("with KeepConnections: got %v, %v; want a token that never expires", got, err)
		}
	})
}

// TestRefusalForClients: the client learns where it gets another token.
func TestRefusalForClients(t *testing.T) {
	p := newProvider(t)
	v := p.verifier(func(o *Options) { o.Scopes = []string{"mail", "offline"} })
	for want, token := range map[string]string{"invalid_token": "garbage", "insufficient_scope": p.token(nil)} {
		_, err := v.Verify(t.Context(), token)
		e, ok := errors.AsType[*auth.TokenError](err)
		if !ok || e.Status != want || e.Scope != "mail offline" || e.Configuration != issuer+"/.well-known/openid-configuration" {
			t.Errorf("%+v, want status %s", e, want)
		}
	}
}

// TestKeys follows a provider that changes its keys and fails from time to time.
func TestKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t)
		v := p.verifier(nil)
		check := func(when, token, want string) {
			t.Helper()
			if _, err := v.Verify(t.Context(), token); reasonOf(t, err) != want {
				t.Errorf("%s: %v, want %q", when, err, want)
			}
		}
		fetches := func(when string, want int) {
			t.Helper()
			if got := p.count("/keys"); got != want {
				t.Errorf("%s: the keys were fetched %d times, want %d", when, got, want)
			}
		}
		p.set(func() { p.down = true })
		check("down at the start", p.token(nil), "unavailable")
		p.set(func() { p.down = false })
		time.Sleep(keysPause)
		old := p.token(map[string]any{"exp": time.Now().Add(10 * time.Hour).Unix()})
		check("up", old, "")
		fetches("up", 1)

		other := newProvider(t)
		for range 100 {
			check("forged", other.token(nil), "token-invalid")
			check("malformed", "a.b.c", "token-invalid")
		}
		fetches("after forged tokens", 1)

		time.Sleep(keysPause)
		p.addKey("second")
		check("signed with a new key", p.token(nil), "")
		fetches("with a new key", 2)
		check("signed with a withdrawn key", old, "token-invalid")

		time.Sleep(2 * keysLife)
		p.set(func() { p.down = true })
		check("down, with a known key", p.token(nil), "")
		check("down, perhaps with a new key", old, "unavailable")
		p.set(func() { p.down = false; p.statuses["/keys"] = http.StatusBadGateway })
		time.Sleep(keysPause)
		check("bad gateway", old, "unavailable")
		p.set(func() { delete(p.statuses, "/keys"); p.answers["/keys"] = "<html>" })
		time.Sleep(keysPause)
		check("a web page", old, "unavailable")
		p.set(func() { p.answers["/keys"] = `{"keys":[]}` })
		time.Sleep(keysPause)
		check("no keys", old, "unavailable")
		p.set(func() {
			delete(p.answers, "/keys")
			p.answers["/.well-known/openid-configuration"] = `{"issuer":"https://other.example","jwks_uri":"` + issuer + `/keys"}`
		})
		time.Sleep(keysPause)
		check("another issuer", old, "unavailable")
		p.set(func() {
			p.answers["/.well-known/openid-configuration"] = `{"issuer":"` + issuer + `","jwks_uri":"http://id.example.org/keys"}`
		})
		time.Sleep(keysPause)
		check("keys without encryption", old, "unavailable")
	})
}

// TestIntrospection: the provider decides about tokens without a signature.
func TestIntrospection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t)
		p.inspect = func(r *http.Request) string {
			user, password, _ := r.BasicAuth()
			if user != "im%3Aap" || password != "se+same" || r.Method != http.MethodPost || r.ParseForm() != nil {
				return `{"active":false}`
			}
			answer := map[string]any{"active": true, "username": "ada", "aud": "imap", "client_id": "thunderbird"}
			switch r.PostForm.Get("token") {
			case "good":
			case "short":
				answer["exp"] = time.Now().Add(30 * time.Second).Unix()
			case "late":
				answer["exp"] = time.Now().Unix()
			case "foreign":
				answer["iss"] = "https://other.example"
			case "odd":
				delete(answer, "active")
			default:
				answer = map[string]any{"active": false}
			}
			b, _ := json.Marshal(answer)
			return string(b)
		}
		v := p.verifier(func(o *Options) {
			o.Introspection, o.ClientID, o.ClientSecret, o.UserClaim = issuer+"/introspect", "im:ap", "se same", "username"
		})
		check := func(when, token, want string) {
			t.Helper()
			got, err := v.Verify(t.Context(), token)
			if reasonOf(t, err) != want || err == nil && got.User != "ada" {
				t.Errorf("%s: %v, %v, want %q", when, got, err, want)
			}
			if err != nil && (strings.Contains(err.Error(), token) || strings.Contains(err.Error(), "se+same")) {
				t.Errorf("%s: a secret is in the error: %v", when, err)
			}
		}
		for range 5 {
			check("active", "good", "")
			check("inactive", "revoked", "token-invalid")
		}
		if n := p.count("/introspect"); n != 2 {
			t.Errorf("the provider was asked %d times about two tokens", n)
		}
		check("expired", "late", "token-expired "+time.Now().UTC().Format("2006-01-02T15:04:05Z"))
		check("of another issuer", "foreign", "token-issuer https://other.example")
		check("without the field active", "odd", "unavailable")
		check("not expired yet", "short", "")
		time.Sleep(31 * time.Second)
		if _, err := v.Verify(t.Context(), "short"); err == nil {
			t.Error("a cached answer is used after the token has expired")
		}
		time.Sleep(30 * time.Second)
		p.set(func() { p.statuses["/introspect"] = http.StatusUnauthorized })
		check("refused credentials", "good", "unavailable")
		p.set(func() { p.down = true })
		check("down", "good", "unavailable")
	})
}

// FuzzClaims checks that no claims cause a panic, and that the log gets only harmless values.
func FuzzClaims(f *testing.F) {
	f.Add(`{"iss":"https://id.example.org","aud":["imap"],"email":"ada@example.org","exp":9999999999,"email_verified":true,"scope":"mail"}`)
	f.Add(`{"aud":[1,"x",null],"exp":-1e300,"nbf":1e300,"email":{},"scp":"a b","azp":"\"\n"}`)
	f.Add(`null`)
	v := newProvider(nil).verifier(func(o *Options) { o.Clients, o.Scopes = []string{"c"}, []string{"mail"} })
	f.Fuzz(func(t *testing.T, payload string) {
		var c claims
		if json.Unmarshal([]byte(payload), &c) != nil {
			return
		}
		why, ok := c.check(&v.o, time.Unix(1e9, 0))
		if ok {
			if c.text("iss") != issuer || c.text("email") == "" {
				t.Errorf("accepted: %s", payload)
			}
			return
		}
		e, _ := errors.AsType[*auth.TokenError](v.refuse(why))
		if e.Reason == "" || len(e.Found) > maxFound || strings.ContainsAny(e.Found, " \"\\\n\t") {
			t.Errorf("%+v", e)
		}
	})
}

func TestSecure(t *testing.T) {
	for address, want := range map[string]bool{
		"https://id.example.org/keys": true, "http://127.0.0.2:80/keys": true, "http://[::1]/keys": true, "http://localhost:9998/": true,
		"http://id.example.org/keys": false, "http://127.0.0.1.example.org/": false, "file:///etc/passwd": false, "": false, "https://": false,
	} {
		if secure(address) != want {
			t.Errorf("%q: want %v", address, want)
		}
	}
}

func BenchmarkVerify(b *testing.B) {
	p := newProvider(b)
	v, token := p.verifier(nil), p.token(nil)
	for b.Loop() {
		if _, err := v.Verify(b.Context(), token); err != nil {
			b.Fatal(err)
		}
	}
}

// A provider that withdraws its last key is not treated like one that does not answer.
func TestLastKeyWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t)
		v := p.verifier(nil)
		if _, err := v.Verify(t.Context(), p.token(nil)); err != nil {
			t.Fatal(err)
		}
		p.set(func() { p.answers["/keys"] = `{"keys":[]}` })
		time.Sleep(keysLife)
		if _, err := v.Verify(t.Context(), p.token(nil)); err == nil {
			t.Error("the withdrawn key is still valid")
		}
	})
}
