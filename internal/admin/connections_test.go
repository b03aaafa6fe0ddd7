package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A hangingStore answers no question for a user.
type hangingStore struct{ mailstore.Store }

func (hangingStore) User(ctx context.Context, _ string) (mailbox.User, error) {
	<-ctx.Done()
	return mailbox.User{}, ctx.Err()
}

// otherMethods has another name than the method Connections.
type otherMethods = Connections

// kickedClients records a kick. Its logins to the console wait for the store.
type kickedClients struct {
	otherMethods
	user string
	at   time.Time
}

func (c *kickedClients) Disconnect(_ context.Context, which Selection) (Ended, error) {
	c.user = which.User
	c.at = time.Now()
	return Ended{Connections: 1}, nil
}

func (*kickedClients) EndConsoleLogins(ctx context.Context, _ string) error {
	<-ctx.Done()
	return nil
}

func TestKickWhileTheStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names, err := auth.NewNormalizer(auth.NameOptions{})
		if err != nil {
			t.Fatal(err)
		}
		clients := &kickedClients{}
		s := &Service{Store: hangingStore{}, Names: names, Clients: clients}
		began := time.Now()
		ended, err := Disconnect{Selection{User: "Ada"}}.do(t.Context(), s)
		if err != nil || clients.user != "ada" || ended.StoreError == "" || time.Since(began) > 2*aliasTimeout {
			t.Errorf("after %v: kicked %q, got %+v, %v", time.Since(began), clients.user, ended, err)
		}
		if delay := clients.at.Sub(began); delay > 0 {
			t.Errorf("the connections ended after %v", delay)
		}
	})
}
