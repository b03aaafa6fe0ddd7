package auth

import (
	"errors"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestAppPasswords: an app password works for its protocols and addresses only, and beside the
// user's own password.
func TestAppPasswords(t *testing.T) {
	var uses []mailbox.AppPasswordUse
	var s *testServer
	s = newTestServer(t, func(o *Options) {
		o.Throttle.Disabled = true
		o.Used = func(u mailbox.User, use mailbox.AppPasswordUse) {
			uses = append(uses, use)
			if err := s.store.UpdateUser(t.Context(), u.Account, mailbox.UserChange{UseAppPassword: &use}); err != nil {
				t.Error(err)
			}
		}
	})
	add := func(p mailbox.AppPassword) string {
		t.Helper()
		password, err := s.AddAppPassword(t.Context(), "alice", p)
		if err != nil || !regexp.MustCompile(`^[a-z2-7]{4}( [a-z2-7]{4}){4}$`).MatchString(password) {
			t.Fatalf("%q, %v", password, err)
		}
		return password
	}
	phone := add(mailbox.AppPassword{Name: " Phone "})
	printer := add(mailbox.AppPassword{Name: "Printer", Protocols: []string{ProtocolSMTP}, From: []netip.Prefix{netip.MustParsePrefix("198.51.100.7/24")}})
	office := netip.MustParseAddr("::ffff:198.51.100.9")
	for _, c := range []struct {
		what     string
		remote   netip.Addr
		password string
		protocol string
		want     error
	}{
		{"own password", testRemote, "secret", "", nil},
		{"as shown", testRemote, phone, "", nil},
		{"without spaces, in upper case", testRemote, strings.ToUpper(strings.ReplaceAll(phone, " ", "")), ProtocolSMTP, nil},
		{"another one", testRemote, "aaaa bbbb cccc dddd eeee", "", ErrCredentials},
		{"from an allowed address", office, printer, ProtocolSMTP, nil},
		{"by another protocol", office, printer, "", ErrCredentials},
		{"from another address", testRemote, printer, ProtocolSMTP, ErrCredentials},
		{"over a Unix socket", netip.Addr{}, printer, ProtocolSMTP, ErrCredentials},
	} {
		u, err := s.Authenticate(t.Context(), c.remote, Credentials{User: "alice", Password: c.password, Protocol: c.protocol})
		if !errors.Is(err, c.want) || err == nil && u.Account != s.alice.Account {
			t.Errorf("%s: %+v, %v; want %v", c.what, u, err, c.want)
		}
	}
	if len(uses) != 2 || uses[0].Address != testRemote || uses[1].Address != office.Unmap() {
		t.Errorf("recorded uses: %+v; want one of each app password within an hour", uses)
	}
	list, err := s.AppPasswords(t.Context(), "alice")
	if err != nil || len(list) != 2 || list[0].Name != "Phone" || list[0].Hash != "" || time.Since(list[1].Used) > time.Minute || list[1].From[0].String() != "198.51.100.0/24" {
		t.Errorf("%+v, %v", list, err)
	}

	if err := s.RemovePassword(t.Context(), "alice"); err != nil {
		t.Fatal(err)
	}
	s.ForgetAll() // as the event of the store does
	if err := s.login(t, "secret"); !errors.Is(err, ErrCredentials) {
		t.Errorf("login with the removed password: got %v, want ErrCredentials", err)
	}
	if err := s.login(t, phone); err != nil {
		t.Errorf("login with an app password, after the own password was removed: %v", err)
	}
	if err := s.RevokeAppPassword(t.Context(), "alice", "Phone"); err != nil {
		t.Fatal(err)
	}
	if err := s.login(t, phone); !errors.Is(err, ErrCredentials) {
		t.Errorf("login with a revoked app password: got %v, want ErrCredentials", err)
	}
	for what, c := range map[string]struct {
		err  error
		want mailbox.Kind
	}{
		"revoked twice": {s.RevokeAppPassword(t.Context(), "alice", "Phone"), mailbox.NonExistent},
		"no name":       {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: " "})), mailbox.Cannot},
		"dots":          {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: ".."})), mailbox.Cannot},
		"a path":        {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: " ./../ "})), mailbox.Cannot},
		"the lock":      {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "../lock"})), mailbox.Cannot},
		"a slash":       {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "Laptop/Mutt"})), mailbox.Cannot},
		"taken":         {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "Printer"})), mailbox.AlreadyExists},
		"bad protocol":  {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "x", Protocols: []string{"pop3"}})), mailbox.Cannot},
		"read and send": {second(s.AddAppPassword(t.Context(), "alice", mailbox.AppPassword{Name: "x", Protocols: []string{ProtocolIMAPRead, ProtocolSMTP}})), mailbox.Cannot},
		"nobody":        {second(s.AddAppPassword(t.Context(), "bob", mailbox.AppPassword{Name: "x"})), mailbox.NonExistent},
	} {
		if mailbox.KindOf(c.err) != c.want {
			t.Errorf("%s: %v", what, c.err)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// TestAdminLogin: an administrator may log in for a user, but not for another administrator, and
// not with an app password.
func TestAdminLogin(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.AdminLogin, o.Throttle.Disabled = true, true })
	for _, name := range []string{"root", "boss"} {
		if _, err := s.Add(t.Context(), NewUser{Name: name, Password: "master", Admin: true}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Add(t.Context(), NewUser{Name: "bob", Password: "secret"}); err != nil {
		t.Fatal(err)
	}
	app, err := s.AddAppPassword(t.Context(), "root", mailbox.AppPassword{Name: "Phone"})
	if err != nil {
		t.Fatal(err)
	}
	try := func(user, password, identity string) (Login, error) {
		return s.Authenticate(t.Context(), testRemote, Credentials{Identity: identity, User: user, Password: password})
	}
	u, err := try("root", "master", "Al")
	if err != nil || u.Account != s.alice.Account || u.Agent == nil || u.Agent.Name != "root@example.org" || u.Hash != s.store.users["root@example.org"].Password {
		t.Errorf("%+v, %v", u, err)
	}
	if u, err = try("al*root", "master", ""); err != nil || u.Account != s.alice.Account || u.Agent == nil {
		t.Errorf("login as al*root: got %+v, %v; want the account of alice and an agent", u, err)
	}
	if _, err := try("*root", "master", ""); !errors.Is(err, ErrCredentials) {
		t.Errorf("login as *root, without a user: got %v, want ErrCredentials", err)
	}
	for _, c := range [][3]string{{"root", "master", "boss"}, {"root", "master", "nobody"}, {"root", "master", "b b"}, {"alice", "secret", "bob"}, {"root", app, "alice"}} {
		if u, err := try(c[0], c[1], c[2]); mailbox.KindOf(err) != mailbox.NoPerm || u.Name != "" {
			t.Errorf("%s for %s: %+v, %v", c[0], c[2], u, err)
		}
	}
	if err := s.Disable(t.Context(), "alice"); err != nil {
		t.Fatal(err)
	}
	if _, err := try("root", "master", "alice"); !errors.Is(err, ErrDisabled) {
		t.Errorf("login for a disabled user: got %v, want ErrDisabled", err)
	}
}

func TestRenameDomain(t *testing.T) {
	s := newTestServer(t, nil)
	for name, aliases := range map[string][]string{"bob@other.example": {"sales@example.org", "*@example.org"}, "carol@new.example": {"al@new.example"}} {
		if _, err := s.Add(t.Context(), NewUser{Name: name, Aliases: aliases}); err != nil {
			t.Fatal(err)
		}
	}
	names := func() (list []string) {
		for _, u := range s.store.users {
			list = append(list, u.Name+" "+strings.Join(u.Aliases, " "))
		}
		slices.Sort(list)
		return list
	}
	before := names()
	_, err := s.RenameDomain(t.Context(), "@example.org", "@new.example", false, false)
	if mailbox.KindOf(err) != mailbox.AlreadyExists || !strings.Contains(err.Error(), "al@example.org cannot become al@new.example, which is a name of carol@new.example") {
		t.Error(err)
	}
	dry, err := s.RenameDomain(t.Context(), "@Example.org", "@example.net", true, true)
	if err != nil || len(dry) != 4 || !slices.Equal(names(), before) {
		t.Errorf("%+v, %v, %q", dry, err, names())
	}
	if _, err := s.RenameDomain(t.Context(), "@example.org", "@example.net", true, false); err != nil {
		t.Error(err)
	}
	if got, want := names(), []string{"alice@example.net al@example.net al@example.org alice@example.org",
		"bob@other.example *@example.net *@example.org sales@example.net sales@example.org", "carol@new.example al@new.example"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if _, err := s.RenameDomain(t.Context(), "@example.net", "@example.com", false, false); err != nil {
		t.Error(err)
	}
	if got := names()[0]; got != "alice@example.com al@example.com al@example.org alice@example.org" {
		t.Error(got)
	}
	for from, want := range map[string]mailbox.Kind{"@empty.example": mailbox.NonExistent, "@a b": mailbox.Cannot, "@": mailbox.Cannot, "@a@b": mailbox.Cannot, "@example.info": mailbox.Cannot} {
		if _, err := s.RenameDomain(t.Context(), from, "@example.info", false, false); mailbox.KindOf(err) != want {
			t.Errorf("%s: %v", from, err)
		}
	}
}

// TestAppPasswordWithSlash: a name from an earlier release still works, and can be revoked.
func TestAppPasswordWithSlash(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	password, hash := AppPasswordFrom("some secret")
	old := mailbox.AppPassword{Name: "Laptop/Mutt", Hash: hash}
	if err := s.store.UpdateUser(t.Context(), s.alice.Account, mailbox.UserChange{AddAppPassword: &old}); err != nil {
		t.Fatal(err)
	}
	if err := s.login(t, password); err != nil {
		t.Error(err)
	}
	if err := s.RevokeAppPassword(t.Context(), "alice", old.Name); err != nil {
		t.Fatal(err)
	}
	if err := s.login(t, password); !errors.Is(err, ErrCredentials) {
		t.Errorf("after the revocation: %v", err)
	}
}
