package node

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/starling-mail/starling/internal/admin/httpapi"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
)

// protocolAPI is the protocol of the listener for control panels and scripts.
const protocolAPI = "api"

// apiGrace is the time that running requests get at a stop. With shards, a change has several writes.
const apiGrace = 2 * time.Second

// serveAPI answers requests until ctx ends.
func (s *Server) serveAPI(ctx context.Context, ln net.Listener) error {
	c := s.config.Load().API
	if c.TLS {
		ln = tls.NewListener(ln, s.browserTLS())
	}
	handler := httpapi.NewHandler(httpapi.Options{Admin: s.admin, Tokens: s.apiTokens, Log: s.log})
	limits := httpLimits{protocol: protocolAPI, connections: c.MaxConnections, timeout: c.Timeout}
	limits.answerDelay = director.UserExpiry // a drain may wait
	limits.grace = apiGrace
	return s.serveHTTP(ctx, ln, handler, limits)
}

func (s *Server) apiTokens() []httpapi.Token {
	return mapped(s.config.Load().API.Tokens, func(t config.APIToken) httpapi.Token {
		return httpapi.Token{
			Name:             t.Name,
			Secret:           t.Secret,
			MayWrite:         t.Access == "write",
			MayReadAccounts:  t.Accounts == "read" || t.Accounts == "write",
			MayWriteAccounts: t.Accounts == "write",
		}
	})
}
