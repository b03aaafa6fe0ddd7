//lint:file-ignore SA1019 These deprecated names stand for other deprecated names.

package upstream

import (
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream/pool"
	"github.com/starling-mail/starling/mailbox"
)

// Earlier names of types in package pool.
//
// Deprecated: A [Store] manages its own connections.
type (
	Account = pool.Account
	Lease   = pool.Lease
	Login   = pool.Login
	Server  = pool.Server
	Want    = pool.Want
)

// Options is the old name of pool.Options.
//
// Deprecated: Use pool.Options.
type Options = pool.Options

// ErrWatchers means that a watcher gets no connection, because the limit of watchers is reached.
//
// Deprecated: A [Store] manages its own connections.
var ErrWatchers = pool.ErrWatchers

// EndSession is the old name of EndLogin.
//
// Deprecated: Use EndLogin.
func (s *Store) EndSession(account mailbox.AccountID) { s.EndLogin(account) }

// New returns a Server.
//
// Deprecated: A [Store] manages its own connections.
func New(o Options) *Server { return pool.New(o) }

// DefaultOptions returns options for a server that has the same operator as this node.
//
// Deprecated: Use pool.DefaultOptions.
func DefaultOptions(d *imapclient.Dialer) Options { return pool.DefaultOptions(d) }

// Refused reports whether the server has refused the user name, password or token itself.
//
// Deprecated: Use imapclient.LoginRefused.
func Refused(err error) bool { return imapclient.LoginRefused(err) }
