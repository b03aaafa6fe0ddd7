package connpool_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// TestDiscard: waiting and later requests of a discarded credential fail.
func TestDiscard(t *testing.T) {
	bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
		a := mustLogin(t, s)
		defer a.Release()
		session := connpool.Session{Credential: a.CredentialOf(secret)}
		f.set(func() { f.penalty = 3 * time.Second })
		held, err := session.Get(t.Context(), connpool.Need{})
		if err != nil {
			t.Fatal(err)
		}
		defer held.Release()
		results := make(chan error, 1)
		request := func() {
			_, err := session.Get(t.Context(), connpool.Need{})
			results <- err
		}
		go request()
		synctest.Wait()

		session.Discard()
		if err := <-results; mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("the waiting request: got %v, want the kind Unavailable", err)
		}
		request()
		if err := <-results; mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("a later request: got %v, want the kind Unavailable", err)
		}
		if session.Credential.Valid() {
			t.Error("the credential is still valid")
		}
	})
}

// TestDiscardKeepsClients: a credential that a client holds is not discarded.
func TestDiscardKeepsClients(t *testing.T) {
	bubble(t, nil, func(t *testing.T, _ *backend, s *connpool.Server) {
		c := logIn(t, s, secret)
		c.session().Discard()
		c.mustRun()
	})
}
