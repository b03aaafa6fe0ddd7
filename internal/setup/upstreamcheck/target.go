package upstreamcheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A Target is the backend of one user.
type Target struct {
	// Upstream is an entry of the configuration. Callers must not change it.
	Upstream *config.Upstream

	config  *config.Config
	dialer  *imapclient.Dialer
	used    admin.UserServer
	usedErr error // matters only in a pool
}

// Locate finds the backend of a user, whose name is normalised. The Target takes over c. An error
// is a fault of the name or of the configuration.
func Locate(ctx context.Context, c *config.Config, user string) (*Target, error) {
	used, usedErr := usedServer(ctx, c, user)
	i := slices.IndexFunc(c.Upstreams, func(u config.Upstream) bool { return u.Name == used.Upstream })
	if i < 0 {
		i = c.Upstream(user)
	}
	if i < 0 {
		return nil, fmt.Errorf("%s matches no [[upstream]]: %s", user, userPatterns(c))
	}
	u := &c.Upstreams[i]
	dialer, err := proxy.Dialer(u)
	if err != nil {
		return nil, fmt.Errorf("upstream[%d].ca_file: %w", i, err)
	}
	if u.Login == config.LoginOAuth {
		u.Tokens = []string{config.TokenXOAuth2} // the check brings the token, as a client could
	}
	return &Target{Upstream: u, config: c, dialer: dialer, used: used, usedErr: usedErr}, nil
}

// onlyUpstream returns a configuration that leaves the router no other choice: a moved user need not
// match the patterns of the backend.
func (t *Target) onlyUpstream() *config.Config {
	c := *t.config
	c.Upstreams = []config.Upstream{*t.Upstream}
	c.Upstreams[0].Users = []string{"*"}
	c.Proxy.Local = nil
	return &c
}

// findRoute returns the route of the login. In a pool, it leads to the server that the user is on.
func (k *check) findRoute(ctx context.Context) (*proxy.Route, error) {
	t, login := k.target, k.opts.Login
	r, err := k.router.Route(ctx, login)
	if err != nil {
		return nil, err
	}
	if t.Upstream.Login == config.LoginOAuth {
		r.Own = imapclient.Renewing(r.LoginName, nil).WithToken(imapclient.Token{Value: login.Token}) // by the server's mechanism
	}
	if r.PoolKey == "" {
		return r, nil
	}
	r.Address = cmp.Or(t.used.Address, t.Upstream.HostPort())
	r.Security = t.dialer.Security
	return r, t.usedErr
}

// usedServer asks the running server where the user is: administrators can move users, and a login
// on another server of a pool could harm the mailbox. If no server is running, the result is empty.
func usedServer(ctx context.Context, c *config.Config, user string) (admin.UserServer, error) {
	client, err := admin.Dial(ctx, c.Server.ControlSocket)
	if err != nil {
		return admin.UserServer{}, nil
	}
	defer client.Close()
	return client.Service.Do(ctx, admin.ServerOf{User: user})
}

// userPatterns lists the patterns of the user names that belong to each backend, for an error.
func userPatterns(c *config.Config) string {
	if len(c.Upstreams) == 0 {
		return "the configuration has no [[upstream]]"
	}
	var list []string
	if len(c.Proxy.Local) > 0 {
		list = append(list, fmt.Sprintf("proxy.local lists %s", strings.Join(c.Proxy.Local, ", ")))
	}
	for i := range c.Upstreams {
		list = append(list, fmt.Sprintf("the [[upstream]] %s serves %s", c.Upstreams[i].Name, strings.Join(c.Upstreams[i].Users, ", ")))
	}
	return strings.Join(list, "; ")
}

// unfinishedMove returns the server of a pool to which an administrator has moved the user, if the user is on
// another one. Otherwise it returns "".
func (t *Target) unfinishedMove() (chosen string) {
	_, chosen, _ = strings.Cut(t.used.Moved, "/")
	if len(t.Upstream.Servers) == 0 || chosen == t.used.Address {
		return ""
	}
	return chosen
}
