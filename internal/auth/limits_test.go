package auth

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestLongestNameAndPassword: what can be set can log in.
func TestLongestNameAndPassword(t *testing.T) {
	s := newTestServer(t, nil)
	const domain = "@example.org"
	name := strings.Repeat("n", MaxNameLen-len(domain)) + domain
	password := strings.Repeat("p", MaxPasswordLen)
	if _, err := s.Add(t.Context(), NewUser{Name: name, Password: password}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.tryPassword(t.Context(), testRemote, name, password); err != nil {
		t.Error(err)
	}
}

// TestPasswordsThatCannotBeSet: an empty or overlong password never logs in, even with its hash.
func TestPasswordsThatCannotBeSet(t *testing.T) {
	for _, password := range []string{"", strings.Repeat("p", MaxPasswordLen+1)} {
		s := newTestServer(t, nil)
		hash, err := newTestHasher(t).Hash(t.Context(), password)
		if err != nil {
			t.Fatal(err)
		}
		s.store.UpdateUser(t.Context(), s.alice.Account, mailbox.UserChange{Password: &hash})
		if err := s.login(t, password); !errors.Is(err, ErrCredentials) {
			t.Errorf("%d bytes: %v", len(password), err)
		}
	}
}

func TestLimitsOfAppPasswords(t *testing.T) {
	s := newTestServer(t, nil)
	for _, c := range []struct {
		password mailbox.AppPassword
		valid    bool
	}{
		{mailbox.AppPassword{Name: strings.Repeat("n", 100)}, true},
		{mailbox.AppPassword{Name: strings.Repeat("n", 101)}, false},
		{mailbox.AppPassword{Name: "two\nlines"}, false},
		{mailbox.AppPassword{Name: "reader", Protocols: []string{ProtocolIMAP}}, true},
	} {
		if _, err := s.AddAppPassword(t.Context(), "alice", c.password); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c.password, err)
		}
	}
}

// TestNewAppPassword: it has no history, adding it again changes nothing, and a connection that has logged in
// with it depends on it alone.
func TestNewAppPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, nil)
		password, hash := AppPasswordFrom("a secret")
		for _, p := range []mailbox.AppPassword{
			{Name: "phone", Hash: hash, Used: time.Now(), Address: testRemote},
			{Name: "phone", Hash: hash},
			{Name: "tablet"},
		} {
			if _, err := s.AddAppPassword(t.Context(), "alice", p); err != nil {
				t.Fatal(err)
			}
		}
		list, _ := s.AppPasswords(t.Context(), "alice")
		if len(list) != 2 || !list[0].Created.Equal(time.Now()) || !list[0].Used.IsZero() || list[0].Address.IsValid() {
			t.Errorf("got %+v", list)
		}
		if u, err := s.tryPassword(t.Context(), testRemote, "alice", password); err != nil || u.Hash != hash {
			t.Errorf("the login: %v; it depends on %q", err, u.Hash)
		}
		err := s.RevokeAppPassword(t.Context(), "alice", "fone")
		if err == nil || !strings.Contains(err.Error(), `there are: "phone", "tablet"`) {
			t.Errorf("revoking a misspelt name: %v", err)
		}
	})
}

// TestSCRAMIsOfferedOnlyIfAllCanUseIt: backends and login sources need the password, which SCRAM does not send.
func TestSCRAMIsOfferedOnlyIfAllCanUseIt(t *testing.T) {
	h, err := NewHasher(HashOptions{SCRAM: 1})
	if err != nil {
		t.Fatal(err)
	}
	for name, o := range map[string]Options{
		"store":   {Hasher: h},
		"backend": {Hasher: h, Upstreams: &fakeUpstreams{}},
		"source":  {Hasher: h, Sources: &fakeSources{}},
	} {
		if got := slices.Contains(New(o).Mechanisms(), SCRAM); got != (name == "store") {
			t.Errorf("with a %s: %v", name, got)
		}
	}
}

// TestFingerprintsAreSecret: they depend on the node's random key, and on where the name ends.
func TestFingerprintsAreSecret(t *testing.T) {
	one, other := New(Options{}).cache, New(Options{}).cache
	if one.fingerprint("al", "ice") == other.fingerprint("al", "ice") {
		t.Error("two nodes without a shared key have the same fingerprints")
	}
	if one.fingerprint("al", "ice") == one.fingerprint("ali", "ce") {
		t.Error("different logins have the same fingerprint")
	}
}

// TestRefusalWaits: a backend's refusal reaches the client no sooner than it asks for.
func TestRefusalWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := &RefusedError{Err: ErrCredentials, Wait: 2 * time.Second}
		s := newTestServer(t, func(o *Options) { o.Upstreams = &fakeUpstreams{err: refusal} })
		start := time.Now()
		s.tryPassword(t.Context(), testRemote, "bob@far.example", "wrong")
		if took := time.Since(start); took != refusal.Wait {
			t.Errorf("the refusal took %v", took)
		}
	})
}
