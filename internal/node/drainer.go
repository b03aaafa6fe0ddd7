package node

import (
	"context"
	"net"

	"github.com/starling-mail/starling/internal/admin/drain"
	"github.com/starling-mail/starling/internal/config"
)

func (s *Server) newDrainer() *drain.Drainer {
	return drain.New(drain.Options{
		Config:       s.config.Load,
		Frontends:    &s.frontends,
		Member:       s.member,
		Log:          s.log,
		Listen:       listenAgain,
		Serve:        func(ctx context.Context, l drain.Listener) error { return s.serveClients(ctx, listener(l)) },
		RefuseMail:   s.lmtp.Drain,
		UnsentEvents: s.unsentEvents,
	})
}

func listenAgain(ctx context.Context, l config.Listen) (net.Listener, error) {
	ln, err := listenOn(ctx, l)
	if err != nil {
		return nil, listenFault(l, err)
	}
	return ln, nil
}

// clientListeners returns the listeners that a drain closes.
func (s *Server) clientListeners() (list []drain.Listener) {
	for _, l := range s.listeners {
		if l.forMailClients() {
			list = append(list, drain.Listener(l))
		}
	}
	return list
}

// forMailClients reports whether the protocol is IMAP, or one that is passed through.
func (l listener) forMailClients() bool {
	switch l.Protocol {
	case config.ProtocolLMTP, config.ProtocolSASL, protocolAutoconfig, protocolAPI, ProtocolConsole:
		return false
	}
	return true
}

// running implements admin.Runner for the server.
type running struct {
	*drain.Drainer
	*keyring
	*reloadRequests
}
