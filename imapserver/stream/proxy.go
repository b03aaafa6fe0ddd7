package stream

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/pires/go-proxyproto"
)

// Limits of the PROXY protocol: https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
const (
	v2Fixed  = 16   // signature, version, family, length
	v2Most   = 4096 // our limit for the rest: at most 216 bytes of addresses, and TLVs, which are ignored
	v1Most   = 107
	v1Prefix = "PROXY "
)

// ErrProxyHeader is returned if a trusted proxy sends an invalid header or none.
var ErrProxyHeader = errors.New("stream: no valid PROXY header")

// remoteAddr returns the client's address. If c comes from a trusted proxy, the address is in the
// PROXY header.
func remoteAddr(c net.Conn, o *Options) (net.Addr, error) {
	remote := c.RemoteAddr()
	if !trusted(o.Proxies, remote) {
		return remote, nil
	}
	if t := o.HeaderTimeout; t > 0 {
		if err := c.SetReadDeadline(time.Now().Add(t)); err != nil {
			return nil, err
		}
	}
	header, err := readProxyHeader(c)
	if err != nil {
		return nil, err
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	if header.Command.IsLocal() { // the proxy's own connection, such as a health check
		return remote, nil
	}
	return header.SourceAddr, nil
}

// WriteProxyHeader tells the server at the other end of c which client the connection is for. If the
// address of the client is not valid, the connection is the caller's own.
func WriteProxyHeader(c net.Conn, client netip.Addr) error {
	var from, to net.Addr
	if server, ok := c.RemoteAddr().(*net.TCPAddr); ok && client.IsValid() {
		at := server.AddrPort()
		client = client.Unmap()
		// The header has room for addresses of one family.
		switch {
		case client.Is4() && !at.Addr().Unmap().Is4():
			at = netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port())
		case client.Is6() && at.Addr().Unmap().Is4():
			at = netip.AddrPortFrom(netip.IPv6Unspecified(), at.Port())
		}
		from, to = net.TCPAddrFromAddrPort(netip.AddrPortFrom(client, 0)), net.TCPAddrFromAddrPort(at)
	}
	_, err := proxyproto.HeaderProxyFromAddrs(2, from, to).WriteTo(c)
	return err
}

func trusted(proxies []netip.Prefix, remote net.Addr) bool {
	tcp, ok := remote.(*net.TCPAddr)
	if !ok {
		return false
	}
	addr := tcp.AddrPort().Addr().Unmap().WithZone("")
	return slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// readProxyHeader reads a header and not one byte more, because the client's data follows. It needs
// several reads for this, but the connection then needs no buffer.
func readProxyHeader(r io.Reader) (*proxyproto.Header, error) {
	buf := make([]byte, v2Fixed, v2Fixed+216)
	start := buf[:len(proxyproto.SIGV2)] // no valid header of either version is shorter
	if _, err := io.ReadFull(r, start); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProxyHeader, err)
	}
	var err error
	switch {
	case bytes.Equal(start, proxyproto.SIGV2):
		buf, err = readV2(r, buf)
	case bytes.HasPrefix(start, []byte(v1Prefix)):
		buf, err = readV1(r, start)
	default:
		err = proxyproto.ErrNoProxyProtocol
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProxyHeader, err)
	}
	header, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(buf), len(buf)))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProxyHeader, err)
	}
	if _, ok := header.SourceAddr.(*net.TCPAddr); !ok && !header.Command.IsLocal() {
		return nil, fmt.Errorf("%w: the client's address is not TCP", ErrProxyHeader)
	}
	return header, nil
}

// readV2 reads the rest of a binary header. buf begins with the signature and has room for the
// fixed part.
func readV2(r io.Reader, buf []byte) ([]byte, error) {
	if _, err := io.ReadFull(r, buf[len(proxyproto.SIGV2):]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(buf[v2Fixed-2:]))
	if n > v2Most {
		return nil, proxyproto.ErrInvalidLength
	}
	buf = slices.Grow(buf, n)[:v2Fixed+n]
	_, err := io.ReadFull(r, buf[v2Fixed:])
	return buf, err
}

// readV1 reads the rest of a text header byte by byte, because only a line feed marks its end.
func readV1(r io.Reader, buf []byte) ([]byte, error) {
	for !bytes.HasSuffix(buf, []byte("\n")) {
		if len(buf) == v1Most {
			return nil, proxyproto.ErrVersion1HeaderTooLong
		}
		buf = append(buf, 0)
		if _, err := io.ReadFull(r, buf[len(buf)-1:]); err != nil {
			return nil, err
		}
	}
	return buf, nil
}
