//lint:file-ignore SA1019 Deprecated methods are released too.

package pool_test

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream/pool"
	"github.com/starling-mail/starling/mailbox"
)

// The released methods. scripts/check-api cannot compare them, because the types are aliases.
var (
	_ func(*pool.Account) []*pool.Credential                                                                       = (*pool.Account).AllCredentials
	_ func(_ *pool.Account, ctx context.Context) error                                                             = (*pool.Account).AwaitClients
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).CanWatch
	_ func(*pool.Account)                                                                                          = (*pool.Account).Close
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).Closed
	_ func(_ *pool.Account, ctx context.Context)                                                                   = (*pool.Account).Confirm
	_ func(_ *pool.Account, auth imapclient.Auth) mailbox.Credential                                               = (*pool.Account).Credential
	_ func(_ *pool.Account, ctx context.Context, preferred *pool.Credential) *pool.Credential                      = (*pool.Account).CredentialFor
	_ func(_ *pool.Account, l pool.Login) *pool.Credential                                                         = (*pool.Account).CredentialOf
	_ func(*pool.Account) imapclient.Auth                                                                          = (*pool.Account).Credentials
	_ func(*pool.Account)                                                                                          = (*pool.Account).Distrust
	_ func(*pool.Account) (pool.Fingerprint, bool)                                                                 = (*pool.Account).Fingerprint
	_ func(_ *pool.Account, ctx context.Context, w pool.Want) (*pool.Lease, error)                                 = (*pool.Account).Get
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).MakeRoom
	_ func(*pool.Account) string                                                                                   = (*pool.Account).Name
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).NeedsLogin
	_ func(_ *pool.Account, candidates []*pool.Credential) *pool.Credential                                        = (*pool.Account).Oldest
	_ func(_ *pool.Account, f pool.Fingerprint) bool                                                               = (*pool.Account).OnAccepted
	_ func(_ *pool.Account, f func()) bool                                                                         = (*pool.Account).OnEnd
	_ func(_ *pool.Account, auth imapclient.Auth)                                                                  = (*pool.Account).OnRefused
	_ func(_ *pool.Account, f pool.Fingerprint)                                                                    = (*pool.Account).OnRevoked
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).Parallel
	_ func(*pool.Account)                                                                                          = (*pool.Account).Release
	_ func(*pool.Account)                                                                                          = (*pool.Account).Renew
	_ func(_ *pool.Account, why *mailbox.Error)                                                                    = (*pool.Account).Revoke
	_ func(_ *pool.Account, ctx context.Context, w pool.Want, repeat bool, f func(c *imapclient.Conn) error) error = (*pool.Account).Run
	_ func(*pool.Account) bool                                                                                     = (*pool.Account).Shared
	_ func(_ *pool.Account, ctx context.Context, w pool.Want) (*pool.Lease, error)                                 = (*pool.Account).Stream
	_ func(*pool.Account) time.Duration                                                                            = (*pool.Account).Trusted
	_ func(*pool.Account) pool.Usage                                                                               = (*pool.Account).Usage
	_ func(*pool.Credential) *imapclient.Alerts                                                                    = (*pool.Credential).Alerts
	_ func(_ *pool.Credential, ctx context.Context)                                                                = (*pool.Credential).Check
	_ func(_ *pool.Credential, h mailbox.CredentialHolder)                                                         = (*pool.Credential).Hold
	_ func(*pool.Credential) uint64                                                                                = (*pool.Credential).Key
	_ func(_ *pool.Credential, h mailbox.CredentialHolder)                                                         = (*pool.Credential).Release
	_ func(*pool.Credential)                                                                                       = (*pool.Credential).Renew
	_ func(*pool.Credential) bool                                                                                  = (*pool.Credential).Valid
	_ func(*pool.Lease) *pool.Credential                                                                           = (*pool.Lease).Credential
	_ func(*pool.Lease) bool                                                                                       = (*pool.Lease).Outdated
	_ func(*pool.Lease)                                                                                            = (*pool.Lease).Polls
	_ func(*pool.Lease) <-chan struct{}                                                                            = (*pool.Lease).Preempted
	_ func(*pool.Lease)                                                                                            = (*pool.Lease).Release
	_ func(_ *pool.Lease, ctx context.Context) bool                                                                = (*pool.Lease).Stale
	_ func(_ *pool.Options, earlierFailures int) time.Duration                                                     = (*pool.Options).Backoff
	_ func(_ *pool.Server, name string) (*pool.Account, bool)                                                      = (*pool.Server).Account
	_ func(*pool.Server)                                                                                           = (*pool.Server).Check
	_ func(*pool.Server)                                                                                           = (*pool.Server).Close
	_ func(_ *pool.Server, ctx context.Context, name string, l pool.Login) (*imapclient.Conn, error)               = (*pool.Server).Connect
	_ func(_ *pool.Server, ctx context.Context, name string, l pool.Login) (*pool.Account, error)                  = (*pool.Server).Login
	_ func(*pool.Server) bool                                                                                      = (*pool.Server).Reachable
	_ func(_ *pool.Server, name string, auth imapclient.Auth) (*pool.Account, bool)                                = (*pool.Server).Resume
	_ func(*pool.Server) mailstore.UpstreamStats                                                                   = (*pool.Server).Stats
	_ func(_ *pool.Want, s imapclient.Selected) bool                                                               = (*pool.Want).Suits
)
