package auth

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/mailbox"
)

func TestAppPasswordFollowsSource(t *testing.T) {
	first := SourcePassword{Source: "staff", Confirmed: true, Digest: "first"}
	second := SourcePassword{Source: "staff", Confirmed: true, Digest: "second"}
	unsure := SourcePassword{Source: "other"}
	for name, c := range map[string]struct {
		tied                 bool
		remembered, password SourcePassword
		want                 error
	}{
		"same password":   {true, first, first, nil},
		"outdated lookup": {true, second, first, nil},
		"new password":    {true, second, second, errAppPasswordEnded},
		"user has left":   {true, unsure, unsure, ErrCredentials},
		"older one":       {false, second, second, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, sources := newSourceAuth(t, new(bytes.Buffer))
			password, hash := AppPasswordFrom("secret")
			p := mailbox.AppPassword{Hash: hash}
			if c.tied {
				p.SourceHash, _ = a.o.Hasher.HashSource(t.Context(), first)
			}
			sources.user.AppPasswords = []mailbox.AppPassword{p}
			sources.remembered, sources.password = c.remembered, c.password
			_, err := a.tryPassword(t.Context(), testRemote, "alice", password)
			if !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		})
	}
}

// TestEndedAppPasswordOfLeaver: the answer must not tell such a user to create a new one.
func TestEndedAppPasswordOfLeaver(t *testing.T) {
	for name, user := range map[string]mailbox.User{
		"disabled": {Disabled: true},
		"locked":   {Password: mailbox.LockMark},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, sources := newSourceAuth(t, new(bytes.Buffer))
			password, hash := AppPasswordFrom("secret")
			p := mailbox.AppPassword{Hash: hash}
			p.SourceHash, _ = a.o.Hasher.HashSource(t.Context(), SourcePassword{Source: "staff", Confirmed: true, Digest: "first"})
			sources.user.AppPasswords = []mailbox.AppPassword{p}
			sources.user.Disabled = user.Disabled
			sources.user.Password = user.Password
			sources.password = SourcePassword{Source: "staff", Confirmed: true, Digest: "second"}
			sources.remembered = sources.password
			_, err := a.tryPassword(t.Context(), testRemote, "alice", password)
			if !errors.Is(err, ErrDisabled) {
				t.Errorf("%s: %v, want %v", name, err, ErrDisabled)
			}
		})
	}
}

// failingSources count their lookups.
type failingSources struct{ lookups int }

func (f *failingSources) PasswordOf(context.Context, string, bool) (SourcePassword, error) {
	f.lookups++
	return SourcePassword{Source: "staff"}, context.DeadlineExceeded
}

// TestFailedSourceIsAskedOnce: a login would otherwise wait for two timeouts.
func TestFailedSourceIsAskedOnce(t *testing.T) {
	var sources failingSources
	_, err := new(Hasher).CompareSource(t.Context(), &sources, "alice", "hash")
	if !errors.Is(err, context.DeadlineExceeded) || sources.lookups != 1 {
		t.Errorf("%v, after %d lookups", err, sources.lookups)
	}
}

func TestSelfServicePasswordDuringReset(t *testing.T) {
	s := newTestServer(t, nil)
	read := s.store.users[s.alice.Name]
	if err := s.AddSelfServicePassword(t.Context(), read, mailbox.AppPassword{Name: "Before", Hash: "1"}); err != nil {
		t.Fatal(err)
	}
	if err := s.SetPassword(t.Context(), "alice", "second"); err != nil {
		t.Fatal(err)
	}
	err := s.AddSelfServicePassword(t.Context(), read, mailbox.AppPassword{Name: "During", Hash: "2"})
	if left := s.store.users[s.alice.Name].AppPasswords; err == nil || left != nil {
		t.Errorf("%v; left are %+v", err, left)
	}
}
