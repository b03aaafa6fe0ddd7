package admin

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/mailbox"
)

// A Grant describes a user's OAuth grant, or an application's credentials, without their secrets.
type Grant = grant.Status

// A RemovedGrant is the answer of RemoveGrant.
type RemovedGrant = grant.Removed

// ListGrants returns the grants and applications of the backends with login = "oauth".
type ListGrants struct{}

func (ListGrants) do(ctx context.Context, s *Service) ([]Grant, error) {
	if s.Grants == nil {
		return []Grant{}, nil
	}
	return s.Grants.List(ctx)
}

// CheckGrant fails if PutGrant would refuse this user's grant. It spares the user a sign-in.
type CheckGrant struct {
	User string `json:"-"`
}

func (o CheckGrant) do(ctx context.Context, s *Service) (None, error) {
	name, err := s.grantUser(o.User)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Grants.Prepare(ctx, name)
}

// PutGrant stores the result of a sign-in, and adds the user if necessary. Without tokens, the
// grant of Delegate opens the user's mailbox; a login proves that first.
type PutGrant struct {
	User         string    `json:"-"`
	RefreshToken string    `json:"refresh_token,omitempty"`
	AccessToken  string    `json:"access_token,omitempty"`
	Expiry       time.Time `json:"expiry,omitzero"`        // of AccessToken
	Scope        string    `json:"scope,omitempty"`        // as requested, separated by spaces
	SignInName   string    `json:"sign_in_name,omitempty"` // at Microsoft, if access tokens lack it
	Delegate     string    `json:"delegate,omitempty" log:"delegate"`
}

func (o PutGrant) do(ctx context.Context, s *Service) (None, error) {
	name, err := s.grantUser(o.User)
	if err != nil {
		return None{}, err
	}
	if o.Delegate == "" || o.RefreshToken != "" {
		err = s.Grants.Put(ctx, name, grant.SignIn{
			RefreshToken: o.RefreshToken,
			AccessToken:  o.AccessToken,
			Expiry:       o.Expiry,
			Scope:        o.Scope,
			Name:         o.SignInName,
		})
	} else {
		err = s.delegate(ctx, name, o.Delegate)
	}
	if err != nil {
		return None{}, err
	}
	return None{}, s.addBridgedUser(ctx, name)
}

func (s *Service) delegate(ctx context.Context, user, delegate string) error {
	delegate, err := s.Names.Normalize(delegate)
	if err != nil {
		return err
	}
	return s.Grants.Delegate(ctx, user, delegate)
}

// GetAccessToken returns the token with which the server opens a user's mailbox, for check-upstream.
type GetAccessToken struct {
	User string `json:"-"`
}

func (o GetAccessToken) do(ctx context.Context, s *Service) (string, error) {
	name, err := s.grantUser(o.User)
	if err != nil {
		return "", err
	}
	token, err := s.Grants.Source(name, auth.ProtocolIMAP).Token(ctx)
	return token.Value, grant.ForAdministrator(err)
}

// RemoveGrant removes a user's grant, and ends the clients that depend on it. The user keeps the app
// passwords.
type RemoveGrant struct {
	User string `json:"-"`
}

func (o RemoveGrant) do(ctx context.Context, s *Service) (RemovedGrant, error) {
	if grant.IsPlaceholder(o.User) {
		return s.Grants.Remove(ctx, o.User)
	}
	name, err := s.grantUser(o.User)
	if err != nil {
		return RemovedGrant{}, err
	}
	return s.Grants.Remove(ctx, name)
}

// grantUser returns a normalised name, if the Service has grants.
func (s *Service) grantUser(name string) (string, error) {
	if s.Grants == nil {
		return "", &mailbox.Error{Kind: mailbox.Cannot, Op: "OAuth grant", Text: "this store has none"}
	}
	return s.Names.Normalize(name)
}

// removeGrantOf removes the grant of a removed user, if there is one.
func (s *Service) removeGrantOf(ctx context.Context, name string) error {
	_, err := s.Grants.Remove(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	return err
}
