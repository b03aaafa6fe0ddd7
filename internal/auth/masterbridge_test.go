package auth

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// issueForMaster adds a user without a password of their own, and returns a new app password for a backend.
func (s *testServer) issueForMaster(t *testing.T, user string) string {
	t.Helper()
	succeed(t, second(s.Add(t.Context(), NewUser{Name: user})))
	password, hash := MasterAllow.NewPassword()
	succeed(t, second(s.AddAppPassword(t.Context(), user, mailbox.AppPassword{Name: "phone", Hash: hash})))
	return password
}

// TestMasterBridge: which passwords reach the backend, and which make Starling log in as its master user.
func TestMasterBridge(t *testing.T) {
	const ada, bob = "ada@far.example", "bob@far.example"
	const nothing, asClient, asMaster = "nothing", "the client's password", "the master user"
	for bridge, others := range map[Bridge]string{MasterAllow: asClient, MasterRequire: nothing} {
		backend := new(fakeUpstreams)
		s := newTestServer(t, func(o *Options) {
			o.Upstreams = backend
			o.Bridge = bridgeTo(backend, bridge)
			o.Throttle.Disabled = true
		})
		phone := s.issueForMaster(t, ada)
		s.issueForMaster(t, bob)
		for name, c := range map[string]struct {
			Credentials
			want string
		}{
			"app password":      {Credentials{User: ada, Password: phone}, asMaster},
			"own authzid":       {Credentials{User: ada, Identity: ada, Password: phone}, asMaster},
			"another's authzid": {Credentials{User: ada, Identity: bob, Password: phone}, nothing},
			"another user's":    {Credentials{User: bob, Password: phone}, others},
			"backend password":  {Credentials{User: ada, Password: "own password"}, others},
			"no record":         {Credentials{User: "eve@far.example", Password: "own password"}, others},
			"token":             {Credentials{User: ada, Token: phone, Mechanism: XOAuth2}, asClient},
		} {
			backend.asked = nil
			u, err := s.Authenticate(t.Context(), testRemote, c.Credentials)
			got := nothing
			if len(backend.asked) > 0 {
				got = asClient
			}
			if len(backend.asked) > 0 && backend.asked[0].AppPasswordVerified() {
				got = asMaster
			}
			if got != c.want || (err == nil) != (got != nothing) || (u.AppPasswordName() == "phone") != (got == asMaster) {
				t.Errorf("bridge %d, %s: the backend got %s, want %s; %+v, %v", bridge, name, got, c.want, u, err)
			}
		}
	}
}

// TestMasterBridgeErrors: no answer of the backend makes a device forget its right password.
func TestMasterBridgeErrors(t *testing.T) {
	const ada = "ada@far.example"
	backend := new(fakeUpstreams)
	s := newTestServer(t, func(o *Options) {
		o.Upstreams = backend
		o.Bridge = bridgeTo(backend, MasterAllow)
	})
	phone := s.issueForMaster(t, ada)
	login := func(answer error) error {
		backend.err = answer
		return second(s.tryPassword(t.Context(), testRemote, ada, phone))
	}
	if err := login(ErrCredentials); mailbox.KindOf(err) != mailbox.Unavailable || errors.Is(err, ErrCredentials) {
		t.Errorf("a wrong master password: %v", err)
	}
	if err := login(&mailbox.Error{Kind: mailbox.NoPerm}); !errors.Is(err, ErrDisabled) {
		t.Errorf("a user whom the backend has locked: %v", err)
	}
	if failed := s.counters.failed.Load(); failed != 0 {
		t.Errorf("%d logins count as guesses", failed)
	}
	backend.asked = nil
	s.store.fail = errOutage
	if err := login(nil); err != errOutage || len(backend.asked) > 0 {
		t.Errorf("without the store: %v; the backend got %v", err, backend.asked)
	}
	if _, err := s.tryPassword(t.Context(), testRemote, ada, "own password"); err != nil {
		t.Errorf("the backend's password without the store: %v", err)
	}
}

// TestMasterPasswordInStore: it opens the account in the store only for a user who can log in there anyway.
func TestMasterPasswordInStore(t *testing.T) {
	const ada = "ada@example.org"
	s := newTestServer(t, nil)
	phone := s.issueForMaster(t, ada)
	if _, err := s.tryPassword(t.Context(), testRemote, ada, phone); err != errNoMasterBridge {
		t.Errorf("without a password in the store: %v", err)
	}
	migrated := s.store.users[ada]
	migrated.Password = reference
	s.store.users[ada] = migrated
	if _, err := s.tryPassword(t.Context(), testRemote, ada, phone); err != nil {
		t.Errorf("after a migration: %v", err)
	}
}

// TestReadOnlyLogin: only a caller that enforces the limit gets the login.
func TestReadOnlyLogin(t *testing.T) {
	loopback := netip.MustParseAddr("::ffff:127.0.0.1")
	for name, c := range map[string]struct {
		Credentials
		remote     netip.Addr
		adminLogin bool
		reason     string
	}{
		"IMAP":                  {Credentials{EnforcesReadOnly: true}, testRemote, true, ""},
		"IMAP from loopback":    {Credentials{EnforcesReadOnly: true}, loopback, false, ""},
		"filter server":         {Credentials{EnforcesReadOnly: true}, loopback, true, "app-password-loopback"},
		"forwarded by a filter": {Credentials{EnforcesReadOnly: true, Peer: loopback}, testRemote, true, "app-password-loopback"},
		"any other caller":      {Credentials{}, testRemote, false, "app-password-protocol"},
		"POP3":                  {Credentials{Protocol: ProtocolPOP3}, testRemote, false, "app-password-protocol"},
		"submission":            {Credentials{Protocol: ProtocolSMTP}, testRemote, false, "app-password-protocol"},
	} {
		s := newTestServer(t, func(o *Options) {
			o.AdminLogin = c.adminLogin
			o.Throttle.Disabled = true
		})
		readOnly := mailbox.AppPassword{Name: "archiver", Protocols: []string{ProtocolIMAPRead}}
		password, err := s.AddAppPassword(t.Context(), "alice", readOnly)
		succeed(t, err)
		c.User = "alice"
		c.Password = password
		u, err := s.Authenticate(t.Context(), c.remote, c.Credentials)
		reason := ""
		if err != nil {
			reason = s.Refusals()[0].Reason
		}
		if reason != c.reason || err == nil && !IsReadOnly(u.AppPassword) {
			t.Errorf("%s: %+v, %v, reason %q", name, u, err, reason)
		}
	}
}
