package lmtp

import (
	"bytes"
	"context"
	"crypto/tls"
)

// STARTTLS (RFC 3207). go-smtp would put TLS on top of the conn, which must see the decrypted lines.
// So go-smtp only announces the command, parses it and consents. From then on its input ends, and its
// replies are dropped. The conn does the handshake, and begins a second dialogue with a new server of
// go-smtp, which knows nothing of the first one (§4.2).

// offeredTLS returns nil if the client is not offered STARTTLS.
func (c *conn) offeredTLS() *tls.Config {
	if !c.Remote().IsValid() { // a Unix socket
		return nil
	}
	return c.srv.o.TLS
}

// isConsentToTLS reports whether a reply answers STARTTLS. The only other one with 220 is the
// greeting, which has no enhanced status code.
func isConsentToTLS(reply []byte) bool { return bytes.HasPrefix(reply, []byte("220 2.0.0 ")) }

// startTLS does the handshake, and prepares the second dialogue. It fails if the client has sent
// anything after STARTTLS: somebody on the way may have inserted these commands.
func (c *conn) startTLS() error {
	ctx, cancel := context.WithTimeout(c.ctx, c.srv.o.Timeout)
	defer cancel()
	unread := len(c.pending) + c.in.Buffered()
	if err := c.Conn.StartTLS(ctx, c.srv.o.TLS, unread); err != nil {
		return err
	}
	c.via = ""
	c.inEnvelope.Store(false)
	c.tlsRequested.Store(false)
	c.omitsGreeting.Store(true)
	c.inviteMail()
	return nil
}

// handshakeFailed logs the reason, unless the node has ended the connection itself. The message differs
// from that for mail clients, so that fail2ban does not ban the MTA.
func (c *conn) handshakeFailed(err error) {
	c.tap().Closed(err.Error())
	if c.work.Planned() || c.ctx.Err() != nil {
		return
	}
	c.srv.o.Log.Warn().Stringer("mta", c.Remote()).Err(err).Msg("STARTTLS of an MTA failed")
}

// A dialogueConn is the conn as go-smtp gets it.
type dialogueConn struct{ *conn }

// Close leaves the connection open for the handshake, if one follows.
func (d dialogueConn) Close() error {
	if d.tlsRequested.Load() {
		return nil
	}
	return d.conn.Close()
}
