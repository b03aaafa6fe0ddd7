package auth

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/mailbox"
)

// allUpstreams serve every name, as the pattern "*" does.
type allUpstreams struct{ fakeUpstreams }

func (*allUpstreams) Serves(string) bool { return true }

// TestInvalidNameReachesNobody: neither the store, nor a source, nor a backend hears of it.
func TestInvalidNameReachesNobody(t *testing.T) {
	backend := new(allUpstreams)
	sources := new(fakeSources)
	s := newTestServer(t, func(o *Options) {
		o.Upstreams = backend
		o.Bridge = bridgeTo(backend, OAuthBridge)
		o.Sources = sources
	})
	appPassword, _ := AppPasswordFrom("any text")
	_, err := s.tryPassword(t.Context(), testRemote, "a b", appPassword)
	if !errors.Is(err, ErrCredentials) || s.Refusals()[0].Reason != "bad-name" {
		t.Errorf("got %v and the refusals %+v", err, s.Refusals())
	}
	if s.store.count() > 0 || len(sources.asked) > 0 || len(backend.asked) > 0 {
		t.Errorf("got %d reads, and the questions %v and %v", s.store.count(), sources.asked, backend.asked)
	}
}

// TestWaitingGuessesReadNoUser: the store's load must not grow with the guesses that are never checked.
func TestWaitingGuessesReadNoUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, nil)
		guess(t, s.throttle, "", testRemote.String(), addressAllowance+5)
		for range 5 {
			impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := s.tryPassword(impatient, testRemote, "al", "guess")
			cancel()
			if mailbox.KindOf(err) != mailbox.Unavailable {
				t.Fatal(err)
			}
		}
		if reads := s.store.count(); reads != 1 {
			t.Errorf("got %d reads, want 1", reads)
		}
	})
}

// TestProofIsNotPassedToBackend: a certificate proves nothing there.
func TestProofIsNotPassedToBackend(t *testing.T) {
	backend := new(fakeUpstreams)
	s := newTestServer(t, func(o *Options) { o.Upstreams = backend })
	c := Credentials{User: "bob@far.example", Mechanism: "EXTERNAL", Proof: &Proof{certified: true}}
	if _, err := s.Authenticate(t.Context(), testRemote, c); !errors.Is(err, ErrCredentials) || len(backend.asked) > 0 {
		t.Errorf("got %v, and the backend was asked for %v", err, backend.asked)
	}
}

// smtpSources accept only logins by SMTP.
type smtpSources struct{ *fakeSources }

func (s smtpSources) For(c Credentials) Sources {
	if c.Protocol == ProtocolSMTP {
		return s.fakeSources
	}
	return &fakeSources{err: ErrCredentials}
}

func TestSourcesDependOnProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, sources := newSourceAuth(t, new(bytes.Buffer))
		a.o.Sources = smtpSources{sources}
		for protocol, want := range map[string]error{ProtocolSMTP: nil, ProtocolIMAP: ErrCredentials} {
			_, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Password: "secret", Protocol: protocol})
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", protocol, err, want)
			}
		}
	})
}

func TestIdentitiesThatNameNobody(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.AdminLogin = true })
	succeed(t, second(s.Add(t.Context(), NewUser{Name: "root", Password: "secret", Admin: true})))
	s.store.users[""] = mailbox.User{} // an invalid name must not be looked up
	for _, identity := range []string{"a b", "mailto:alice@example.org"} {
		_, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "root", Password: "secret", Identity: identity})
		if err != errMayNotAct {
			t.Errorf("%q: got %v, want %v", identity, err, errMayNotAct)
		}
	}
}

func TestLogOfRefusedTokens(t *testing.T) {
	var log bytes.Buffer
	s := newTestServer(t, func(o *Options) {
		o.Tokens = fakeTokens{}
		o.Log = zerolog.New(&log)
		o.Throttle.Disabled = true
	})
	succeed(t, s.Disable(t.Context(), "alice"))
	for token, want := range map[string]string{
		"for:alice":          `"user":"alice@example.org"`,
		"of another service": `"found":"other"`,
	} {
		log.Reset()
		_, err := s.Authenticate(t.Context(), testRemote, Credentials{Token: token, Mechanism: OAuthBearer})
		if err == nil || !strings.Contains(log.String(), want) {
			t.Errorf("%s: got %v and the log %s, want %s", token, err, &log, want)
		}
	}
}

// A backendRefusal is a wrong password with the backend's own words.
type backendRefusal struct{ error }

func (r backendRefusal) Unwrap() error    { return r.error }
func (backendRefusal) ServerText() string { return "NO ask your administrator" }

func TestRefusalHasTextOfBackend(t *testing.T) {
	a, backend, _ := newUpstreamAuth(t, new(bytes.Buffer))
	backend.err = backendRefusal{errors.New("refused")}
	_, err := a.tryPassword(t.Context(), testRemote, "bob@far.example", "secret")
	if list := a.Refusals(); err == nil || list[0].Text != "NO ask your administrator" {
		t.Errorf("got %v and the refusals %+v", err, list)
	}
}

// TestOutagesOfBridgedUsers: only an ALERT means that the grant is gone, and no outage is a wrong password.
func TestOutagesOfBridgedUsers(t *testing.T) {
	const ada = "ada@far.example"
	backend := &fakeUpstreams{err: errOutage}
	s := newTestServer(t, func(o *Options) {
		o.Upstreams = backend
		o.Bridge = bridgeTo(backend, OAuthBridge)
	})
	succeed(t, second(s.Add(t.Context(), NewUser{Name: ada})))
	password, hash := OAuthBridge.NewPassword()
	succeed(t, second(s.AddAppPassword(t.Context(), ada, mailbox.AppPassword{Name: "phone", Hash: hash})))
	for _, store := range []error{nil, errOutage} {
		s.store.fail = store
		_, err := s.tryPassword(t.Context(), testRemote, ada, password)
		if err != errOutage || s.Refusals()[0].Reason != ReasonUnavailable {
			t.Errorf("with the store's error %v: got %v and the refusals %+v", store, err, s.Refusals())
		}
	}
}

// TestRenewedHashIsRemembered: other nodes need not compute the new hash.
func TestRenewedHashIsRemembered(t *testing.T) {
	s := newTestServer(t, nil)
	memory := sharedlogins.New(time.Hour, 0)
	stronger, err := NewHasher(HashOptions{Memory: 16, Time: 2, Logins: memory})
	succeed(t, err)
	a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: stronger, Renew: s.store.RenewPassword})
	u, err := a.tryPassword(t.Context(), testRemote, "alice", "secret")
	succeed(t, err)
	if stronger.Outdated(u.Hash) || !memory.Verified(u.Name, u.Hash, "secret") {
		t.Errorf("the hash %s is outdated, or not remembered", u.Hash)
	}
	if hashes := a.Stats().Hashes; hashes != 2 {
		t.Errorf("got %d hashes, want the old one and the new one", hashes)
	}
}

func TestAppPasswordWithSpaces(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	network := netip.PrefixFrom(testRemote, 24)
	from := []netip.Prefix{network}
	password, err := s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "phone", From: from})
	succeed(t, err)
	if from[0] != network {
		t.Errorf("the caller's list has become %v", from)
	}
	for length, want := range map[int]error{4 * appPasswordLen: nil, 4*appPasswordLen + 1: ErrCredentials} {
		padded := password + strings.Repeat(" ", length-len(password))
		if err := s.login(t, padded); !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", length, err, want)
		}
	}
}

func TestShortNameWithDetail(t *testing.T) {
	list, err := newTestNames(t).Recipients("a+news@example.org")
	want := Recipient{Name: "a@example.org", Detail: "news"}
	if err != nil || len(list) != 2 || list[1] != want {
		t.Errorf("got %v and %v, want %v as the second", list, err, want)
	}
}
