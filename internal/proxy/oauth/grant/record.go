package grant

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// entryKind is the kind of the grants among the store's entries.
const entryKind = "oauth-grant"

// A record is a grant in the store, as JSON. The names of its fields are permanent.
type record struct {
	User    string    `json:"user"`
	ID      string    `json:"id"` // new at each sign-in
	Created time.Time `json:"created"`
	// Delegate is the user whose grant opens this mailbox. Then the other fields are empty.
	Delegate string `json:"delegate,omitempty"`

	Client    string    `json:"client,omitempty"` // see clientOf
	Scope     string    `json:"scope,omitempty"`
	Secrets   sealed    `json:"secrets,omitzero"`
	Refreshed time.Time `json:"refreshed,omitzero"` // when the provider issued the secrets
	Expiry    time.Time `json:"expiry,omitzero"`    // of the access token
	Failure   *Failure  `json:"failure,omitempty"`  // of the last refresh

	// SignInName is the user's name at the provider. It is set only if access tokens lack it.
	SignInName string `json:"sign_in_name,omitempty"`

	Attempts int   `json:"attempts,omitempty"` // completed refreshes, failed ones too
	Lease    lease `json:"lease,omitzero"`

	// damaged means that the entry cannot be decoded. Then only User is set, and may be a placeholder.
	damaged bool
}

// hasSecrets reports whether the record is a user's own grant, which needs a key.
func (r *record) hasSecrets() bool { return r.Delegate == "" && !r.damaged }

// clientOf identifies the provider and the application, to which alone a grant's tokens may be sent.
func clientOf(o *config.UpstreamOAuth) string {
	return strings.Join([]string{o.Provider, strings.TrimSuffix(o.Issuer, "/"), o.ClientID}, " ")
}

// accountOf returns the account of a user's entry. It follows from the name alone, so a delegate
// needs no account in the store.
func accountOf(user string) (id mailbox.AccountID) {
	sum := sha256.Sum256([]byte("starling grant\x00" + user))
	copy(id[:], sum[:])
	return id
}

// decode returns the record in the entry of an account, or nil if there is no entry.
func decode(account mailbox.AccountID, value []byte) *record {
	if len(value) == 0 {
		return nil
	}
	r := new(record)
	err := json.Unmarshal(value, r)
	if err != nil || accountOf(r.User) != account {
		return damagedRecord(account, value)
	}
	return r
}

// read returns a user's record, or nil.
func (s *Service) read(ctx context.Context, user string) (*record, error) {
	entries, err := s.o.Entries.EntriesOf(ctx, entryKind, accountOf(user))
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	return decode(accountOf(user), entries[0].Value), nil
}

// readAll returns all records by their users, the damaged ones too.
func (s *Service) readAll(ctx context.Context) (map[string]*record, error) {
	all := make(map[string]*record)
	if s.o.Entries == nil {
		return all, nil
	}
	for e, err := range s.o.Entries.EachEntry(ctx, entryKind) {
		if err != nil {
			return nil, err
		}
		r := decode(e.Account, e.Value)
		all[r.User] = r
	}
	return all, nil
}

// errConflict means that a record was removed, replaced or changed since it was read.
var errConflict = errors.New("the grant has changed meanwhile")

// update changes the present form of a record in one transaction. The function may run more than
// once, and returns false to end with errConflict.
func (s *Service) update(ctx context.Context, seen *record, change func(*record) bool) error {
	return s.o.Entries.ChangeEntry(ctx, entryKind, accountOf(seen.User), "", func(old []byte) ([]byte, []mailbox.Event, error) {
		r := decode(accountOf(seen.User), old)
		if r == nil || r.damaged || r.ID != seen.ID {
			return nil, nil, errConflict
		}
		hadEnded := stateOf(r.Failure).NeedsSignIn()
		if !change(r) {
			return nil, nil, errConflict
		}
		var events []mailbox.Event
		if stateOf(r.Failure).NeedsSignIn() != hadEnded {
			events = changed(r.User)
		}
		value, err := json.Marshal(r)
		return value, events, err
	})
}

// changed returns the event that tells all nodes that a user's grant has begun or ended.
func changed(user string) []mailbox.Event {
	return []mailbox.Event{{Kind: mailbox.EventCredentialsChanged, Account: accountOf(user), Name: user}}
}
