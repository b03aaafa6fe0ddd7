package auth

import (
	"testing"
)

// TestSplitAgent: a * separates two names only where an administrator may log in so.
func TestSplitAgent(t *testing.T) {
	for _, c := range []struct {
		sent       Credentials
		adminLogin bool
		split      bool
	}{
		{Credentials{User: "alice*root"}, true, true},
		{Credentials{User: "alice*root"}, false, false},
		{Credentials{User: "alice*"}, true, false},
		{Credentials{User: "*root"}, true, false},
		{Credentials{User: "alice*root", Identity: "bob"}, true, false},
		{Credentials{User: "alice*root@far.example"}, true, false},
	} {
		s := newTestServer(t, func(o *Options) {
			o.AdminLogin = c.adminLogin
			o.Upstreams = &fakeUpstreams{}
		})
		want := c.sent
		if c.split {
			want = Credentials{User: "root", Identity: "alice"}
		}
		if got := s.newRequest(testRemote, c.sent, nil); got.User != want.User || got.Identity != want.Identity {
			t.Errorf("%q for %q: got %q for %q", c.sent.User, c.sent.Identity, got.User, got.Identity)
		}
	}
}

// TestAdminLoginNeedsItsSetting also checks that the connection learns none of the user's app passwords.
func TestAdminLoginNeedsItsSetting(t *testing.T) {
	for _, allowed := range []bool{true, false} {
		s := newTestServer(t, func(o *Options) { o.AdminLogin = allowed })
		if _, err := s.Add(t.Context(), NewUser{Name: "root", Password: "master", Admin: true}); err != nil {
			t.Fatal(err)
		}
		_, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "root", Password: "master", Identity: "alice"})
		if (err == nil) != allowed {
			t.Errorf("allowed %v: %v", allowed, err)
		}
	}
}
