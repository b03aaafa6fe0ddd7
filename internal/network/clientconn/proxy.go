package clientconn

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// Limits of the PROXY protocol: https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
const (
	v2Fixed  = 16   // signature, version, family, length
	v2Most   = 4096 // our limit for the rest: at most 216 bytes of addresses, and TLVs
	v1Most   = 107
	v1Prefix = "PROXY "
)

// ErrProxyHeader is returned if a trusted proxy sends an invalid header or none.
var ErrProxyHeader = errors.New("stream: no valid PROXY header")

// An origin is the client's side of a connection.
type origin struct {
	address net.Addr
	// The client's TLS ends at a trusted proxy. version is 0 if the proxy does not name it.
	secure  bool
	version uint16
}

// originOf returns the client of c. If c comes from a trusted proxy, the PROXY header describes it.
func originOf(c net.Conn, o *Options) (origin, error) {
	direct := origin{address: c.RemoteAddr()}
	if !trusted(o.Proxies, direct.address) {
		return direct, nil
	}
	if t := o.HeaderTimeout; t > 0 {
		if err := c.SetReadDeadline(time.Now().Add(t)); err != nil {
			return origin{}, err
		}
	}
	header, err := readProxyHeader(c)
	if err != nil {
		return origin{}, err
	}
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return origin{}, err
	}
	if header.Command.IsLocal() { // the proxy's own connection, such as a health check
		return direct, nil
	}
	return originIn(header), nil
}

// tlsVersions has the versions of TLS by their names in PP2_SUBTYPE_SSL_VERSION.
var tlsVersions = map[string]uint16{
	"TLSv1":   tls.VersionTLS10,
	"TLSv1.1": tls.VersionTLS11,
	"TLSv1.2": tls.VersionTLS12,
	"TLSv1.3": tls.VersionTLS13,
}

// originIn returns the client in a header. It counts as secure only with a well-formed PP2_TYPE_SSL
// that has the bit PP2_CLIENT_SSL: HAProxy also sends the field for clients without TLS.
func originIn(header *proxyproto.Header) origin {
	client := origin{address: header.SourceAddr}
	fields, _ := header.TLVs() // none if they are malformed
	ssl, found := tlvparse.FindSSL(fields)
	if found && ssl.ClientSSL() {
		name, _ := ssl.SSLVersion()
		client.secure, client.version = true, tlsVersions[name]
	}
	return client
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
