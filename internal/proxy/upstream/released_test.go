package upstream_test

import (
	"context"
	"net/netip"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// Programs written for commit ff14820 use these names, which have moved to package pool. apidiff
// cannot compare them (scripts/api-exceptions.txt).
var (
	_ func(*imapclient.Dialer) upstream.Options    = upstream.DefaultOptions
	_ func(upstream.Options) *upstream.Server      = upstream.New
	_ func(error) bool                             = upstream.Refused
	_ func(l *upstream.Lease) (c *imapclient.Conn) = func(l *upstream.Lease) *imapclient.Conn { l.Release(); l.Used = true; return l.Conn }
	_ error                                        = upstream.ErrWatchers
	_ interface {
		Login(ctx context.Context, name string, l upstream.Login) (*upstream.Account, error)
		Account(name string) (*upstream.Account, bool)
		Close()
	} = (*upstream.Server)(nil)
	_ interface {
		Name() string
		Get(ctx context.Context, w upstream.Want) (*upstream.Lease, error)
		Stream(ctx context.Context, w upstream.Want) (*upstream.Lease, error)
		Run(ctx context.Context, w upstream.Want, repeat bool, f func(c *imapclient.Conn) error) error
		Release()
	} = (*upstream.Account)(nil)
	_ = upstream.Login{Auth: imapclient.Auth{}, Pool: &imapclient.Auth{}, Acting: true, Remote: netip.Addr{}}
	_ = upstream.Want{Mailbox: "INBOX", UIDValidity: uint32(1), ReadOnly: true, Watch: true, Fresh: true}
	_ = upstream.ServerOptions{Options: upstream.Options{
		Dialer: &imapclient.Dialer{}, Prepare: func(context.Context, *imapclient.Conn) error { return nil }, Forward: true, Log: zerolog.Nop(),
		MaxConnections: int(1), MaxWatchers: int(1), MaxIdle: time.Second, CheckAfter: time.Second, CheckTimeout: time.Second,
		LoginInterval: time.Second, LoginBurst: int(1), LoginWait: time.Second, Trust: time.Second, BackoffMin: time.Second, BackoffMax: time.Second,
		IdleTime: time.Second, PollMin: time.Second, PollMax: time.Second, CompareInterval: time.Second,
	}}
)
