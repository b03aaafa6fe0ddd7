package connpool

import (
	"context"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// ConnectClient makes the connection of a relayed client, within the limits of logins. It belongs to
// no account, and Options.Prepare does not run on it. The caller must close it. The errors are those
// of Login.
func (s *Server) ConnectClient(ctx context.Context, name string, l Login) (*imapclient.Conn, error) {
	return s.connect(ctx, &attempt{account: name, auth: l.own(), login: l, evict: scheduler.LastCommand, unprepared: true})
}

// HoldAccount returns the account with this name, which may have no credentials. It stands for a
// connection of ConnectClient, see Account.OnEnd. The caller must call Release on the account.
func (s *Server) HoldAccount(name string) (*Account, error) {
	a := s.holdOrAdd(name)
	if a == nil {
		return nil, unavailable(ErrClosed)
	}
	return a, nil
}
