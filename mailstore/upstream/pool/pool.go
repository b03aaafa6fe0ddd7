package pool

import (
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

type (
	// Options say how to use a server.
	Options = connpool.Options
	// A Server is a backend with its accounts in use.
	Server = connpool.Server
	// An Account is the pool of one user's connections to a server.
	Account = connpool.Account
	// A Login has the credentials for an account.
	Login = connpool.Login
	// A Verifier verifies the credentials of one login without the server.
	Verifier = connpool.Verifier
	// A Fence keeps a node from writing to a server that it must not use any more.
	Fence = connpool.Fence
	// A Credential is one password or token that the server has accepted for an account.
	Credential = connpool.Credential
	// A Fingerprint lets another node find out whether it has the same password or token.
	Fingerprint = connpool.Fingerprint
	// A Want describes the connection that a caller needs.
	Want = connpool.Want
	// A Lease is the temporary use of a connection.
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
	ErrWatchers = connpool.ErrWatchers
)

// New returns a Server. It does not connect yet.
func New(o Options) *Server { return connpool.NewStandalone(o) }

// DefaultOptions returns options for a server that has the same operator as this node.
func DefaultOptions(d *conn.Dialer) Options { return connpool.DefaultOptions(d) }
