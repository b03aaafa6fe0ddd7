package clientconn

import (
	"bytes"
	"net"
	"net/netip"

	"github.com/pires/go-proxyproto"
)

// v1Starts are the beginnings of text headers. "PROXY " alone could be the tag of a command.
var v1Starts = []string{"PROXY TCP4 ", "PROXY TCP6 ", "PROXY UNKNOWN"}

// checkFirstInput reports a PROXY header in the first input of a connection, below TLS. Proxies send
// the header in one piece.
func (c *Conn) checkFirstInput(input []byte) {
	if c.begun || len(input) == 0 {
		return
	}
	c.begun = true
	if bytes.HasPrefix(input, proxyproto.SIGV2) {
		c.reportUnlistedProxy(2, input)
	}
	for _, start := range v1Starts {
		if bytes.HasPrefix(input, []byte(start)) {
			c.reportUnlistedProxy(1, input)
		}
	}
}

func (c *Conn) reportUnlistedProxy(version int, input []byte) {
	if c.options.UnlistedProxy == nil || trusted(c.options.Proxies, c.socket.RemoteAddr()) {
		return
	}
	header, err := readProxyHeader(bytes.NewReader(input))
	if err == nil {
		if source, ok := header.SourceAddr.(*net.TCPAddr); ok {
			c.claimed = new(source.AddrPort().Addr().Unmap())
		}
	}
	c.options.UnlistedProxy(c, version)
}

// ClaimedClient returns the client's address in the header that Options.UnlistedProxy is called for, or
// the zero address. Anybody can send such a header, so use the result only for diagnostics.
func (c *Conn) ClaimedClient() netip.Addr {
	if c.claimed == nil {
		return netip.Addr{}
	}
	return *c.claimed
}
