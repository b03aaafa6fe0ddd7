// Package pool has the [Options] and the [Usage] of the connections of an upstream.Store.
//
// The rest of this comment describes its deprecated use without a Store, to share connections to IMAP
// servers among the clients of each credential.
//
// A [Server] is one backend. [Server.Login] lets it verify a user's credentials and returns the
// user's [Account], which must be released as often as it was returned. While an account is in use,
// its credentials are kept in memory for further connections.
//
// [Account.Get] leases a connection for commands, or for a watcher of a mailbox. A lease ends with
// [Lease.Release], after an error too: the pool closes connections that have ended. A leased
// connection may still have a mailbox selected, so callers compare [imapclient.Conn.Selected] with the
// mailbox that they need. [Account.Run] leases a connection for a single function and releases it.
//
// # Credentials
//
// Each connection belongs to one [Credential], and a lease names it in its context; see
// [Account.CredentialFor]. A credential with clients keeps a connection open, and logs in again
// when the server has ended its last one. If the server refuses it then, or in a client's login, it
// is revoked: its clients and watchers end. [Account.OnRefused] and [Account.OnRevoked] verify a
// credential again in the background. The account ends with its last credential.
//
// # Limits
//
// [Options] limit the connections of a user and the rate of logins. Many servers allow less. After
// such a refusal, commands share the open connections. Commands and logins have priority over
// watchers, which get [ErrWatchers] or are preempted ([Lease.Preempted]).
//
// While a server is down, the pool tries only an occasional login, to see whether the server is
// back. All other logins fail immediately. If a server says that a user sends too many requests,
// the pool sends none for this user for a while.
package pool
