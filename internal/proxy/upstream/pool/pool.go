package pool

import (
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

type (
	// Options say how to use a server.
	Options = connpool.Options
	// A Server is a backend with its accounts in use.
	//
	// Deprecated: upstream.Store manages its own connections.
	Server = connpool.Server
	// An Account is the pool of one user's connections to a server.
	//
	// Deprecated: upstream.Store manages its own connections.
	Account = connpool.Account
	// A Login has the credentials for an account.
	//
	// Deprecated: upstream.Store manages its own connections.
	Login = connpool.Login
	// A Verifier verifies the credentials of one login without the server.
	//
	// Deprecated: upstream.Store manages its own connections.
	Verifier = connpool.Verifier
	// A Fence keeps a node from writing to a server that it must not use any more.
	//
	// Deprecated: upstream.Store manages its own connections.
	Fence = connpool.Fence
	// A Credential is one password or token that the server has accepted for an account.
	//
	// Deprecated: upstream.Store manages its own connections.
	Credential = connpool.Credential
	// A Fingerprint lets another node find out whether it has the same password or token.
	//
	// Deprecated: upstream.Store manages its own connections.
	Fingerprint = connpool.Fingerprint
	// A Want describes the connection that a caller needs.
	//
	// Deprecated: upstream.Store manages its own connections.
	Want = connpool.Want
	// A Lease is the temporary use of a connection.
	//
	// Deprecated: upstream.Store manages its own connections.
	Lease = connpool.Lease
	// A Usage describes the connections of an account.
	Usage = connpool.Usage
	// A FoundLimit is a refusal of a connection because there were too many.
	FoundLimit = connpool.FoundLimit
)

var (
	// ErrClosed is the error of all operations after Close.
	ErrClosed = connpool.ErrClosed
	// ErrWatchers means that a watcher gets no connection, because the limit of watchers is reached.
	//
	// Deprecated: upstream.Store manages its own connections.
	ErrWatchers = connpool.ErrWatchers
)

// New returns a Server. It does not connect yet.
//
// Deprecated: upstream.Store manages its own connections.
func New(o Options) *Server { return connpool.NewStandalone(o) }

// DefaultOptions returns options for a server that has the same operator as this node.
func DefaultOptions(d *imapclient.Dialer) Options { return connpool.DefaultOptions(d) }
