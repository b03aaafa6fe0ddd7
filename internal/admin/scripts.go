package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Kinds of mailstore.Entry.
const (
	// An entry of originKind belongs to an account that was restored from a backup, and has its Origin.
	originKind = "origin"
	// An entry of leftScriptsKind is one item of LeftScripts: its key is the name, its value the Origin.
	leftScriptsKind = "left-scripts"
)

// Origin returns a text that identifies a user's account. An account that was restored from a backup has
// the same as the original, so that it finds data outside the store, such as its Sieve scripts.
type Origin struct {
	User string `json:"-"`
}

func (o Origin) do(ctx context.Context, s *Service) (string, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return "", err
	}
	return originOf(ctx, s.Store, u.Account)
}

// originOf returns the recorded Origin of an account. Without one, and with an error, it returns the
// account's own ID.
func originOf(ctx context.Context, store mailstore.Entries, account mailbox.AccountID) (string, error) {
	list, err := store.EntriesOf(ctx, originKind, account)
	if err != nil || len(list) == 0 {
		return account.String(), err
	}
	return string(list[0].Value), nil
}

// LeftScripts changes and returns the list of names that have lost their user, but may still have that
// user's Sieve scripts. A server that may not move scripts leaves them to the next command of root. The
// maps lead from normalised names to the Origin of their last user.
type LeftScripts struct {
	Add    map[string]string `json:"add,omitempty"`
	Remove []string          `json:"remove,omitempty"`
}

func (o LeftScripts) do(ctx context.Context, s *Service) (map[string]string, error) {
	nobody := mailbox.AccountID{1} // entries need an account
	for name, origin := range o.Add {
		if err := setEntry(ctx, s.Store, leftScriptsKind, nobody, name, origin); err != nil {
			return nil, err
		}
	}
	for _, name := range o.Remove {
		if err := setEntry(ctx, s.Store, leftScriptsKind, nobody, name, ""); err != nil {
			return nil, err
		}
	}
	list, err := s.Store.EntriesOf(ctx, leftScriptsKind, nobody)
	left := make(map[string]string)
	for _, e := range list {
		left[e.Key] = string(e.Value)
	}
	return left, err
}

// setEntry sets the value of an entry. An empty one deletes it.
func setEntry(ctx context.Context, entries mailstore.Entries, kind string, account mailbox.AccountID, key, value string) error {
	return entries.ChangeEntry(ctx, kind, account, key, func([]byte) ([]byte, []mailbox.Event, error) {
		return []byte(value), nil, nil
	})
}
