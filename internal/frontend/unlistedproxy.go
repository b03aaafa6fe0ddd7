package frontend

import "io"

// handleUnlistedProxy reacts to a PROXY header from an address that may not send one. It ends a
// connection that carries mail: the server would refuse the header as a command, and the MTA would
// take this permanent error for the reply to its own first command.
func (f *Frontend) handleUnlistedProxy(c *Conn, l *Listener, version int) {
	f.logUnlistedProxy(c, l, version)
	if l.Protocol != "lmtp" && l.Protocol != "submission" {
		return
	}
	if !l.ImplicitTLS {
		io.WriteString(c, Goodbye(l.Protocol, unlisted))
	}
	c.Close()
}

// logUnlistedProxy logs a PROXY header from an address that may not send one. Without this line,
// the header would appear only as a bad command or a failed TLS handshake.
func (f *Frontend) logUnlistedProxy(c *Conn, l *Listener, version int) {
	remote := AddressOf(c)
	f.recordUnlistedProxy(l, remote, c.ClaimedClient())
	due, before := f.lines.Due("PROXY " + remote.String() + " " + c.LocalAddr().String())
	if !due {
		return
	}
	line := f.o.Log.Warn().Str("protocol", l.Protocol).Stringer("remote", remote).
		Stringer("listener", c.LocalAddr()).Int("version", version).Int("and_before", before)
	if !f.o.Public {
		line.Msg("PROXY header on a listener that takes none: switch it off in the proxy")
		return
	}
	line.Str("keys", "listen.proxy_from").
		Msg("PROXY header from an address that is not listed: if this is your proxy, add it to proxy_from of this [[listen]]")
}
