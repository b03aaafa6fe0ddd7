package grant

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/mailbox"
)

// A SignIn is the result of a user's sign-in at the provider.
type SignIn struct {
	RefreshToken string
	AccessToken  string    // may be empty
	Expiry       time.Time // of AccessToken
	Scope        string    // as requested, separated by spaces
	Name         string    // with which the user has signed in; may be empty
}

// String hides the tokens, so that they are never logged by mistake.
func (SignIn) String() string { return "(sign-in)" }

// GoString hides the tokens too.
func (SignIn) GoString() string { return "grant.SignIn{}" }

// Prepare returns an error if Put would refuse a user's grant. It may create the key file.
func (s *Service) Prepare(ctx context.Context, user string) error {
	_, err := s.signInUpstream(user)
	if err != nil {
		return err
	}
	_, err = s.keysForPut(ctx)
	return err
}

// signInUpstream returns the backend of a user who needs a grant.
func (s *Service) signInUpstream(user string) (*config.Upstream, error) {
	u := s.upstreamOf(user)
	switch {
	case u == nil:
		return nil, refuse(mailbox.Cannot, `no [[upstream]] with login = "oauth" has the user %s`, user)
	case u.OAuth.Application:
		return nil, refuse(mailbox.Cannot, `the [[upstream]] %q has application = true, so nobody signs in: `+
			`%s needs only "imapd user app-password add"`, u.Name, user)
	}
	return u, nil
}

// keysForPut returns the keys. It creates the first one, unless other nodes would need it too, or
// a key that is still needed is merely missing.
func (s *Service) keysForPut(ctx context.Context) (keyring, error) {
	s.creating.Lock()
	defer s.creating.Unlock()
	c := s.o.Config()
	err := checkKeyFile(c)
	if err != nil {
		return nil, refuse(mailbox.Cannot, "%v", err)
	}
	keys, err := s.keys()
	missing := errors.Is(err, fs.ErrNotExist)
	if !missing && (err != nil || c.Store.Kind == config.StoreSQLite) {
		return keys, err
	}
	all, err := s.readAll(ctx)
	if err != nil {
		return nil, err
	}
	if !missing {
		return keys, checkSharedKey(keys, all)
	}
	path := c.Proxy.OAuthKeyFile
	for _, r := range all {
		if r.hasSecrets() {
			const text = "proxy.oauth_key_file: %s does not exist, but the store has grants that need it: " +
				"restore the file; if it is lost, create another one with %s, and sign in again for each user"
			return nil, refuse(mailbox.Cannot, text, path, newKeyCommand(path))
		}
	}
	err = createKeyFile(path)
	if err != nil {
		return nil, refuse(mailbox.Cannot, "proxy.oauth_key_file cannot be created: %v", err)
	}
	s.o.Log.Info().Str("file", path).Msg("created the key for OAuth grants: keep a copy apart from the backups")
	return s.keys()
}

// checkSharedKey refuses keys that open none of the grants in a shared store. The other nodes could
// not read a grant that this node stores.
func checkSharedKey(keys keyring, all map[string]*record) error {
	foreign := 0
	for _, r := range all {
		if !r.hasSecrets() {
			continue
		}
		_, err := keys.open(r.User, r.Secrets)
		if err == nil {
			return nil
		}
		foreign++
	}
	if foreign == 0 {
		return nil
	}
	return refuse(mailbox.Cannot, "this node's proxy.oauth_key_file opens none of the grants in the store: "+
		"copy the file from a node where they work; "+
		`if it is lost on all nodes, first remove the old grants with "imapd oauth remove"`)
}

// Put stores a user's grant, in place of an earlier one. Connected clients stay.
func (s *Service) Put(ctx context.Context, user string, in SignIn) error {
	u, err := s.signInUpstream(user)
	if err != nil {
		return err
	}
	if in.RefreshToken == "" {
		return refuse(mailbox.Cannot, "the provider has issued no refresh token")
	}
	keys, err := s.keysForPut(ctx)
	if err != nil {
		return err
	}
	return s.replace(ctx, record{
		User:       user,
		Client:     clientOf(&u.OAuth),
		Scope:      in.Scope,
		SignInName: in.Name,
		Secrets:    keys.seal(user, secrets{RefreshToken: in.RefreshToken, AccessToken: in.AccessToken}),
		Refreshed:  time.Now().UTC(),
		Expiry:     in.Expiry,
	})
}

// Delegate lets the grant of delegate open the mailbox of user. A login must prove that first.
func (s *Service) Delegate(ctx context.Context, user, delegate string) error {
	u, err := s.signInUpstream(user)
	if err != nil {
		return err
	}
	other := s.upstreamOf(delegate)
	if user == delegate || other == nil || other.Name != u.Name {
		return refuse(mailbox.Cannot, "the delegate must be another user of the [[upstream]] %q", u.Name)
	}
	r, err := s.read(ctx, delegate)
	if err != nil {
		return err
	}
	if r != nil && r.Delegate != "" {
		return refuse(mailbox.Cannot, "%s is a shared mailbox itself: name a person, such as its delegate %s", delegate, r.Delegate)
	}
	if unfit(r, u, delegate) != nil {
		return refuse(mailbox.NonExistent, `the delegate has not signed in: run "imapd oauth login %s" first`, display.ShellWord(delegate))
	}
	own, err := s.read(ctx, user)
	if err != nil {
		return err
	}
	if own != nil && own.hasSecrets() { // it would stay valid at the provider, and others may use it
		return refuse(mailbox.AlreadyExists, `%s has a grant of its own: run "imapd oauth remove %[1]s" first`, user)
	}
	token, err := s.token(ctx, login{user: delegate}, "")
	if err != nil {
		return err
	}
	err = s.o.TryToken(ctx, u, user, cmp.Or(r.SignInName, delegate), token)
	if err != nil {
		return refuse(mailbox.Cannot, "the token of %s does not open the mailbox %s; the delegate needs full access to it: %s",
			delegate, user, redact(err.Error(), []string{token.Value}))
	}
	return s.replace(ctx, record{User: user, Delegate: delegate})
}

// replace stores a new record.
func (s *Service) replace(ctx context.Context, r record) error {
	r.ID = rand.Text()
	r.Created = time.Now().UTC().Truncate(time.Second)
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return s.o.Entries.ChangeEntry(ctx, entryKind, accountOf(r.User), "", func([]byte) ([]byte, []mailbox.Event, error) {
		return value, changed(r.User), nil
	})
}

// Lacks returns the reason why a user must sign in, or nil if none is known. It asks no provider.
func (s *Service) Lacks(ctx context.Context, user string) *Failure {
	t, err := s.load(ctx, user)
	if failure, ok := errors.AsType[*Failure](err); ok {
		t.failure = failure
	}
	if !stateOf(t.failure).NeedsSignIn() {
		return nil
	}
	return t.failure
}

// Removed is the result of Remove.
type Removed struct {
	Revoked bool `json:"revoked"` // the provider has confirmed the end of the grant (RFC 7009)
	// Reason says why the grant may still be valid at the provider. It is empty if Revoked is set, and
	// for a mailbox that had a delegate.
	Reason string `json:"reason,omitempty"`
	// Shared has the shared mailboxes that have used the grant, sorted.
	Shared []string `json:"shared,omitempty"`
}

// Remove deletes a user's grant, and then asks the provider to revoke it. All nodes end the clients
// that depend on it. The error is of kind NonExistent if there is no grant. user may be the
// placeholder of a damaged grant.
func (s *Service) Remove(ctx context.Context, user string) (Removed, error) {
	none := &mailbox.Error{Kind: mailbox.NonExistent, Op: user, Text: Missing.describe()}
	if s == nil || s.o.Entries == nil {
		return Removed{}, none
	}
	account, byPlaceholder := parsePlaceholder(user)
	if !byPlaceholder {
		account = accountOf(user)
	}
	var r *record
	remove := func(old []byte) ([]byte, []mailbox.Event, error) {
		r = decode(account, old)
		if r == nil || byPlaceholder && !r.damaged { // its user may have signed in again
			return nil, nil, none
		}
		return nil, changed(user), nil
	}
	err := s.o.Entries.ChangeEntry(ctx, entryKind, account, "", remove)
	if err != nil || r.Delegate != "" {
		return Removed{}, err
	}
	reason := s.revoke(ctx, r)
	removed := Removed{Revoked: reason == "", Reason: reason}
	all, _ := s.readAll(ctx) // the grant is gone in any case, and List shows the mailboxes too
	for _, other := range all {
		if other.Delegate == user {
			removed.Shared = append(removed.Shared, other.User)
		}
	}
	slices.Sort(removed.Shared)
	return removed, nil
}

// revoke returns Removed.Reason.
func (s *Service) revoke(ctx context.Context, r *record) (reason string) {
	if r.damaged {
		return damagedDetail
	}
	u := s.upstreamOf(r.User)
	if u == nil || unfit(r, u, r.User) != nil {
		return "the configuration no longer has its provider"
	}
	keys, err := s.keys()
	if err != nil {
		return err.Error()
	}
	plain, err := keys.open(r.User, r.Secrets)
	if err != nil {
		return err.Error()
	}
	p, err := s.providerOf(u)
	if err != nil {
		return err.Error()
	}
	err = p.revoke(ctx, plain.RefreshToken)
	switch {
	case err == nil:
		return ""
	case errors.Is(err, oauthprovider.ErrNoRevocation):
		return err.Error()
	}
	return failureOf(err, plain.RefreshToken, u.OAuth.ClientSecret).Detail
}
