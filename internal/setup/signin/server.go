package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/loginroute"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
)

// A Server signs users in, and gives their grants to Starling's server or its store.
type Server struct {
	Config     *config.Config
	ConfigFile string // for messages
	Names      *auth.Normalizer
	// SettingNames are the names of the backend's settings in advice.
	SettingNames upstreamcheck.SettingNames
	Prompt       Prompt
	Control      admin.Opener
}

// SignIn lets the user with this login name sign in, and replaces an earlier grant. It returns the
// normalised name.
func (s *Server) SignIn(ctx context.Context, name string) (user string, err error) {
	user, upstream, err := s.bridgedUser(name)
	if err != nil {
		return "", err
	}
	return user, s.signIn(ctx, user, upstream)
}

// EnsureGrant is like SignIn, but keeps a grant that has not ended.
func (s *Server) EnsureGrant(ctx context.Context, name string) (user string, err error) {
	user, upstream, err := s.bridgedUser(name)
	if err != nil {
		return "", err
	}
	return user, s.ensureGrant(ctx, user, upstream)
}

// bridgedUser returns the normalised name and the backend of a user who can have a grant.
func (s *Server) bridgedUser(name string) (string, *config.Upstream, error) {
	c := s.Config
	user, err := s.Names.Normalize(name)
	if err != nil {
		return "", nil, err
	}
	index := c.Upstream(user)
	if index < 0 || c.Upstreams[index].Login != config.LoginOAuth {
		return "", nil, fmt.Errorf("%s is not a user of an [[upstream]] with login = \"oauth\" in %s\n"+
			"For \"imapd watch\" or \"imapd import\", give --token-file", user, s.ConfigFile)
	}
	err = admin.ChangeThrough(s.Control, admin.CheckGrant{User: user})
	return user, &c.Upstreams[index], err
}

// signIn signs a user of the backend in, and stores the grant.
func (s *Server) signIn(ctx context.Context, user string, upstream *config.Upstream) error {
	c := s.Config
	err := s.Control.Release() // the server can start or stop while the user is at the browser
	if err != nil {
		return err
	}
	router := proxy.New(proxy.Options{Config: func() *config.Config { return c }})
	defer router.Grants().Close()
	proof := tokenProof{
		login:   loginroute.Rules{StripDomain: upstream.StripDomain}.ServerName(user),
		explain: func(err error) string { return display.Printable(upstreamcheck.Explain(upstream, err, s.SettingNames)) },
		try: func(ctx context.Context, account, token string) proxy.TokenProof {
			return router.ProveToken(ctx, upstream, user, account, token)
		},
		mayReplace: func(account string) error { return s.checkSameAccount(user, account) },
	}
	if slices.Contains(proxy.TokenProtocols(c, upstream), auth.ProtocolIMAP) {
		proof.dialer, err = proxy.Dialer(upstream)
		if err != nil {
			return err
		}
	}
	save := func(_ *oauthprovider.Provider, grant Grant) error {
		return admin.ChangeThrough(s.Control, admin.PutGrant{
			User:         user,
			RefreshToken: grant.RefreshToken,
			AccessToken:  grant.AccessToken,
			Expiry:       grant.Expiry,
			Scope:        grant.Scope,
			SignInName:   grant.SignInName,
		})
	}
	plan := signIn{prompt: s.Prompt, client: upstream.OAuth, user: user, proof: proof, save: save}
	return plan.run(ctx)
}

// checkSameAccount returns an error if the user has a grant of another account. SMTP accepts any
// account's token, so it cannot show that the browser has used the wrong one.
func (s *Server) checkSameAccount(user, account string) error {
	stored, err := StoredGrant(s.Control, user)
	if err != nil || stored.User == "" {
		return err
	}
	token, _ := admin.DoThrough(s.Control, admin.GetAccessToken{User: user}) // without it the earlier account is unknown
	earlier := cmp.Or(stored.SignInName, oauthprovider.AccountIn(token))
	if strings.EqualFold(account, earlier) {
		return nil
	}
	const text = "you have signed in as %s, not as %s, so the earlier grant stays\n%s " +
		`If the account is right, run "imapd oauth remove %[2]s" first`
	return fmt.Errorf(text, display.Printable(account), user, signInAgain)
}

// SetDelegate lets the server open a shared mailbox with its delegate's grant. A delegate without a
// grant signs in first. It returns the normalised name of the shared mailbox.
func (s *Server) SetDelegate(ctx context.Context, name, delegateName string) (shared string, err error) {
	shared, upstream, err := s.bridgedUser(name)
	if err != nil {
		return "", err
	}
	delegate, delegatesUpstream, err := s.bridgedUser(delegateName)
	if err != nil {
		return "", fmt.Errorf("--delegate: %w", err)
	}
	if delegate == shared || delegatesUpstream.Name != upstream.Name {
		return "", errors.New("--delegate must name another user of the same [[upstream]]")
	}
	err = s.ensureGrant(ctx, delegate, upstream)
	if err != nil {
		return "", err
	}
	return shared, admin.ChangeThrough(s.Control, admin.PutGrant{User: shared, Delegate: delegate})
}

// ensureGrant signs a user in, unless the server has a grant that has not ended.
func (s *Server) ensureGrant(ctx context.Context, user string, upstream *config.Upstream) error {
	stored, err := StoredGrant(s.Control, user)
	if err != nil || stored.User != "" {
		return err
	}
	return s.signIn(ctx, user, upstream)
}

// StoredGrant returns a user's grant. It is zero if there is none, or if it has ended.
func StoredGrant(c admin.Opener, user string) (admin.Grant, error) {
	grants, err := admin.DoThrough(c, admin.ListGrants{})
	for _, g := range grants {
		if g.User == user && !g.State.NeedsSignIn() {
			return g, nil
		}
	}
	return admin.Grant{}, err
}
