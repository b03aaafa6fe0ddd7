package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"strconv"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/autoconfig"
)

// protocolAutoconfig is the protocol of the listener that tells mail clients their settings.
const protocolAutoconfig = "autoconfig"

// serveAutoconfig answers mail clients until ctx ends.
func (s *Server) serveAutoconfig(ctx context.Context, ln net.Listener) error {
	c := s.config.Load().Autoconfig
	if c.TLS {
		ln = tls.NewListener(ln, s.certs.Config())
	}
	handler := autoconfig.NewHandler(s.clientSettings(c))
	limits := httpLimits{protocol: protocolAutoconfig, connections: c.MaxConnections, timeout: c.Timeout}
	return s.serveHTTP(ctx, ln, handler, limits)
}

// clientSettings returns the settings that mail clients receive.
func (s *Server) clientSettings(c config.Autoconfig) autoconfig.Settings {
	imap := clientServer(c.IMAP, c.IMAPTLS)
	return autoconfig.Settings{
		Name:        cmp.Or(c.Name, imap.Host),
		IMAP:        imap,
		Submission:  clientServer(c.Submission, c.SubmissionTLS),
		LocalPart:   c.Login == "local-part",
		Certificate: s.signer,
		Log:         s.log,
	}
}

// clientServer converts an address that config has checked.
func clientServer(address, mode string) autoconfig.Server {
	host, digits, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(digits)
	return autoconfig.Server{Host: host, Port: port, StartTLS: mode == "starttls"}
}

// signer returns the first certificate in use, or nil if there is none.
func (s *Server) signer() *tls.Certificate {
	if s.certs == nil {
		return nil
	}
	c, err := s.certs.Config().GetConfigForClient(&tls.ClientHelloInfo{})
	if err != nil || len(c.Certificates) == 0 {
		return nil
	}
	return &c.Certificates[0]
}
