package grant

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/mailbox"
)

func TestOneNodeRefreshes(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nodes := []*Service{w.node(), w.node(), w.node()}
		w.signIn(nodes[0])
		w.delay = 3 * time.Second
		for _, want := range []State{"access-1", "access-2", "access-3"} {
			var logins sync.WaitGroup
			for i := range 30 {
				logins.Go(func() {
					if got := w.token(nodes[i%3], ada); got != string(want) {
						t.Errorf("%s, want %s", got, want)
					}
				})
			}
			logins.Wait()
			time.Sleep(time.Hour)
		}
		if w.asked() != 3 || w.requests[0].Get("scope") != "imap offline_access" {
			t.Errorf("requests: %v", w.requests)
		}
	})
}

func TestRenewsBeforeExpiry(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.expect(s, ada, "access-1")
		time.Sleep(49 * time.Minute)
		w.expect(s, ada, "access-1")
		time.Sleep(2 * time.Minute)
		w.expect(s, ada, "access-2")
	})
}

func TestOutageLosesNoGrant(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		s.Start(Hooks{Ended: func(string, *mailbox.Error) { t.Error("the clients end") }, Restored: func() {}})
		w.signIn(s)
		w.expect(s, ada, "access-1")
		w.set(func() { w.down = true })
		time.Sleep(55 * time.Minute)
		w.expect(s, ada, "access-1")
		time.Sleep(10 * time.Minute)
		w.expect(s, ada, Unreachable)
		if p := s.Problems(); len(p) != 1 || !p[0].State.Temporary() || !strings.Contains(p[0].Summary(), ada) {
			t.Errorf("%+v", p)
		}

		w.set(func() { w.down = false })
		time.Sleep(2 * scanInterval) // no client is needed
		if p := s.Problems(); len(p) != 0 {
			t.Errorf("%+v", p)
		}
		w.expect(s, ada, "access-2")
	})
}

// A provider that stalls has the request already, so nobody may send it again.
func TestStalledProvider(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		w.signIn(a)
		w.delay = 2 * time.Minute
		for range 3 {
			w.expect(a, ada, Unreachable)
			w.expect(b, ada, Unreachable)
		}
		if list, _ := w.node().List(t.Context()); list[0].State != Unreachable { // a node without a login
			t.Errorf("%+v", list)
		}
		time.Sleep(time.Minute)
		w.expect(b, ada, "access-1")
		if w.asked() != 1 {
			t.Errorf("%d requests", w.asked())
		}
	})
}

func TestStoreFailsAfterRefresh(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		w.signIn(a)
		w.onAnswer = func() { w.set(func() { w.storeDown, w.onAnswer = true, nil }) }
		w.expect(a, ada, Unreachable)
		time.Sleep(10*time.Minute + savePause/2)
		w.set(func() { w.storeDown = false })
		w.expect(b, ada, "access-1")
		time.Sleep(time.Hour)
		w.expect(b, ada, "access-2")

		w.set(func() { w.storeDown = true })
		w.expect(b, ada, "access-2") // from memory
		time.Sleep(time.Hour)
		w.expect(b, ada, State(mailbox.Unavailable.String()))
	})
}

func TestTakeover(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		r, err := s.read(t.Context(), ada)
		must(t, err)
		must(t, s.takeLease(r, lease{}, "a node that has crashed"))
		begun := time.Now()
		w.expect(s, ada, "access-1")
		if waited := time.Since(begun); waited < leaseTime {
			t.Errorf("taken over after %v", waited)
		}
	})
}

func TestTokenExpiresDuringRefresh(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.expect(s, ada, "access-1")
		time.Sleep(time.Hour - earlyRefreshWait/2)
		w.delay = refreshWait / 2
		w.expect(s, ada, "access-2")
	})
}

func TestCloseWaitsForRefresh(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.delay = closeGrace / 2
		go w.token(s, ada)
		synctest.Wait()
		s.Close()
		w.expect(w.node(), ada, "access-1")
		time.Sleep(time.Hour)
		w.expect(s, ada, State(mailbox.Unavailable.String()))
	})
}

func TestSignInDuringRefresh(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.onAnswer = func() {
			in := SignIn{RefreshToken: "refresh-new", AccessToken: "access-new", Expiry: time.Now().Add(time.Hour)}
			if err := s.Put(t.Context(), ada, in); err != nil {
				t.Error(err)
			}
		}
		w.expect(s, ada, "access-new")
	})
}

// The answers have the forms that Microsoft and Google document.
func TestProvidersRefusals(t *testing.T) {
	for refusal, want := range map[string]State{
		`400 {"error":"invalid_grant","error_description":"AADSTS50173: The provided grant has expired due to it being revoked."}`: Revoked,
		`400 {"error":"invalid_grant","error_description":"AADSTS700082: The refresh token has expired due to inactivity."}`:       Expired,
		`400 {"error":"invalid_grant","error_description":"AADSTS70043: The refresh token has expired or is invalid."}`:            Expired,
		`400 {"error":"interaction_required","error_description":"AADSTS50076: you must use multi-factor authentication"}`:         Revoked,
		`400 {"error":"invalid_grant","error_description":"Token has been expired or revoked."}`:                                   Revoked,
		`401 {"error":"invalid_client","error_description":"AADSTS7000222: client-secret has expired."}`:                           ClientRefused,

		`400 {"error":"temporarily_unavailable"}`: Unreachable,
		`429 {"error":"invalid_request"}`:         Unreachable,
		`503 {"error":"invalid_grant"}`:           Unreachable,
		`403 <html>blocked, refresh-1</html>`:     Unreachable,
		`200 {}`:                                  Unreachable,
	} {
		simulate(t, func(t *testing.T, w *world) {
			s := w.node()
			w.signIn(s)
			w.refusal = refusal
			w.expect(s, ada, want)
			_, err := s.Source(ada, "imap").Token(t.Context())
			e, _ := errors.AsType[*mailbox.Error](err)
			if (e.Kind == mailbox.Unavailable) != want.Temporary() || (e.Code == "ALERT") == want.Temporary() || w.asked() != 1 {
				t.Errorf("%s: %+v after %d requests", refusal, e, w.asked())
			}
			if strings.Count(e.Error(), want.describe()) != 1 || strings.HasPrefix(refusal, "200") != strings.Contains(e.Error(), "firewall") {
				t.Errorf("%s: %v", refusal, e)
			}
			if told := ForAdministrator(err); mailbox.KindOf(told) != e.Kind || strings.Contains(told.Error(), "your password") {
				t.Errorf("%s: %v", refusal, told)
			}
			if strings.Contains(e.Text, "imapd oauth login "+ada) != want.NeedsSignIn() {
				t.Errorf("%s: %s", refusal, e.Text)
			}
			w.refusal = ""
			time.Sleep(grantPause)
			w.expect(s, ada, "access-1") // no refusal deletes a grant
		})
	}
}

func TestServerRefusesToken(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		s.scan(Hooks{Restored: func() {}})
		var tried []string
		logIn := func(accepted string) error {
			tried = nil
			return s.Source(ada, "imap").Use(t.Context(), func(token imapclient.Token) (bool, error) {
				tried = append(tried, token.Value)
				if token.Value == accepted {
					return false, nil
				}
				return true, errors.New("no " + token.Value)
			})
		}
		must(t, logIn("access-2"))

		// A server that refuses all tokens must not flood the provider.
		for range 5 {
			err := logIn("")
			if mailbox.KindOf(err) != mailbox.Unavailable || strings.Contains(err.Error(), "access-") {
				t.Fatal(err)
			}
		}
		if p := s.Problems(); w.asked() != 3 || len(tried) != 1 || len(p) != 1 || p[0].State != ServerRefused {
			t.Errorf("%d requests, tried %v, %+v", w.asked(), tried, p)
		}
		time.Sleep(refusalGrace)
		if err := logIn(""); mailbox.KindOf(err) != mailbox.NoPerm {
			t.Errorf("a lasting refusal: %v", err)
		}
		must(t, logIn("access-4"))
		if p := s.Problems(); len(p) != 0 {
			t.Errorf("%+v", p)
		}

		// Without the provider, a refusal is no verdict.
		time.Sleep(serverPause)
		w.set(func() { w.down = true })
		if err := logIn(""); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
		w.set(func() { w.down = false })
		time.Sleep(maxOutagePause)
		err := s.Source(ada, "imap").Use(t.Context(), func(imapclient.Token) (bool, error) {
			time.Sleep(2 * time.Hour)
			return true, errors.New("too late")
		})
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
	})
}

func TestRefusalsOfSeveralProtocols(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		s.Start(Hooks{Restored: func() {}})
		w.signIn(s)
		refuse := func() {
			time.Sleep(time.Second)
			s.Source(ada, "pop3").Refused("off", "")
			time.Sleep(time.Second)
			_ = s.Source(ada, "imap").Use(t.Context(), func(imapclient.Token) (bool, error) { return false, errors.New("BAD " + notConnected) })
			if p := s.Problems(); len(p) != 1 || p[0].Detail != "imap: "+notConnected+"; pop3: off" {
				t.Errorf("%+v", p)
			}
		}
		for _, end := range []func(){func() { w.signIn(s) }, func() { time.Sleep(refusalLife + 2*scanInterval) }} {
			refuse()
			end()
			time.Sleep(time.Second)
			if p := s.Problems(); len(p) != 0 {
				t.Errorf("%+v", p)
			}
		}
	})
}

// A node acts on a record that it has read earlier.
func TestOutdatedRecordGetsNoLease(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		w.signIn(a)
		w.delay = time.Second
		early, err := b.load(t.Context(), ada)
		must(t, err)
		go w.token(a, ada)
		synctest.Wait()
		must(t, early.refresh()) // while a has the lease
		must(t, early.refresh()) // after a has replaced the refresh token
		if w.asked() != 1 {
			t.Errorf("%d requests", w.asked())
		}
	})
}

// A node that has lost its lease comes back with the outcome of its refresh.
func TestLateOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		refusal   string
		meanwhile func(*record)
		want      State
	}{
		"the only valid token": {"", func(r *record) { r.Failure = &Failure{State: Revoked} }, OK},
		"an older token":       {"", func(r *record) { r.Refreshed, r.Failure = time.Now(), &Failure{State: Expired} }, Expired},
		"a failure":            {`400 {"error":"invalid_grant"}`, func(*record) {}, OK},
	} {
		simulate(t, func(t *testing.T, w *world) {
			s := w.node()
			w.signIn(s)
			w.delay, w.refusal = time.Second, c.refusal
			go w.token(s, ada)
			time.Sleep(time.Second / 2)
			seen, err := s.read(t.Context(), ada)
			must(t, err)
			must(t, s.update(t.Context(), seen, func(r *record) bool {
				r.Lease = lease{}
				r.Attempts++
				c.meanwhile(r)
				return true
			}))
			time.Sleep(time.Second)
			if list, _ := s.List(t.Context()); list[0].State != c.want {
				t.Errorf("%s: %+v", name, list)
			}
		})
	}
}

func TestCloseGivesUpOnTheStore(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		s := w.node()
		w.signIn(s)
		w.onAnswer = func() { w.set(func() { w.storeDown = true }) }
		w.expect(s, ada, Unreachable)
		s.Close()
		if !strings.Contains(w.log.String(), "cannot be stored yet") {
			t.Error(w.log.String())
		}
	})
}

func TestSparseProvider(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.config.Upstreams[0].OAuth.Provider = config.ProviderOpenID
		s := w.node()
		w.signIn(s)
		w.refusal = `200 {"access_token":"access-1"}` // neither an expiry, nor a refresh token, nor discovery
		w.expect(s, ada, Unreachable)
		s.providers["cloud"].endpoints = &oauthprovider.Provider{TokenURL: "http://127.0.0.1:1/token"}
		for range 2 {
			time.Sleep(assumedLife)
			w.expect(s, ada, "access-1")
			if last := w.requests[w.asked()-1]; last.Get("refresh_token") != "refresh-1" || last.Has("scope") {
				t.Error(last)
			}
		}
	})
}

func TestEachRequestHasItsConnection(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q}`, fmt.Sprint("closing: ", r.Close))
	}))
	defer server.Close()
	p, err := newProvider(config.UpstreamOAuth{Provider: config.ProviderGoogle, Issuer: server.URL})
	must(t, err)
	token, err := p.refresh(t.Context(), "r", "")
	if err != nil || token.AccessToken != "closing: true" {
		t.Errorf("%+v, %v", token, err)
	}
}

// The access token of a revoked grant may still work at the mail server. An outage of the provider
// must not bring it back.
func TestRevokedGrantStaysClosedInOutage(t *testing.T) {
	for name, outage := range map[string]func(*world){
		"down":    func(w *world) { w.down = true },
		"stalled": func(w *world) { w.delay = time.Minute },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				s := w.node()
				w.signIn(s)
				w.expect(s, ada, "access-1")
				w.set(func() { w.current = 0 })
				time.Sleep(time.Hour - maxRenewAhead)
				w.expect(s, ada, Revoked)

				w.set(func() { outage(w) })
				time.Sleep(grantPause)
				w.expect(s, ada, Unreachable)
			})
		})
	}
}
