package clientconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/network/nonblock"
	"github.com/starling-mail/starling/internal/network/rawio"
)

// writeChunk is the number of bytes that a client must receive within one write timeout. A client
// that does so is slow, not stuck.
const writeChunk = 32 << 10

// ErrPipelined is returned if the client sent data before TLS or compression was ready. With
// STARTTLS, an attacker could have inserted this data (RFC 9051 §6.2.1). With COMPRESS, the client
// must not send any (RFC 4978 §3).
var ErrPipelined = errors.New("stream: the client sent data before TLS or compression was ready")

// Options are shared by the connections of a listener. They must not change while connections use
// them.
type Options struct {
	// WriteTimeout is the longest time that a client may take to receive 32 KiB; 0 means no limit.
	WriteTimeout time.Duration
	// HandshakeTimeout is the longest time for a TLS handshake; 0 means no limit.
	HandshakeTimeout time.Duration
	// Turns limit the TLS handshakes at the same time; nil means no limit.
	Turns Turns
	// Proxies are the addresses of trusted proxies. Their connections begin with a PROXY header,
	// which must arrive within HeaderTimeout; 0 means no limit. PROXY headers from other addresses
	// are not read.
	Proxies       []netip.Prefix
	HeaderTimeout time.Duration
	// UnlistedProxy, if set, is called if a connection from another address begins with a PROXY
	// header of this version. The header is still passed on as input.
	UnlistedProxy func(c *Conn, version int)
}

// A Conn is the connection of one client. It is a net.Conn that sets its own write deadlines.
//
// After a Write has failed, no further Write can succeed, because a part of a TLS record or of a
// line may have been sent. The Conn must then be closed.
//
// Only one goroutine at a time may read, and only one may write. StartTLS and StartDeflate count as
// both. Any goroutine may call Close.
type Conn struct {
	socket       net.Conn
	remote       net.Addr
	options      *Options
	writeTimeout atomic.Int64             // see SetWriteTimeout
	tls          atomic.Pointer[tls.Conn] // nil without TLS
	failed       atomic.Bool              // a Write failed
	closing      atomic.Bool              // TLS sends its last record
	begun        bool                     // input was read; see checkFirstInput
	claimed      *netip.Addr              // see ClaimedClient
	// The client's TLS ends at a trusted proxy; see origin.
	proxySecure  bool
	proxyVersion uint16
	// writes changes before and after each write. delivered is its value when Stalled last found no
	// data waiting.
	writes, delivered atomic.Uint32
	deflate           *Deflate // nil without COMPRESS
	inflate           *inflater
	meter             atomic.Pointer[func(n int)] // nil: none
	// nonblocking replaces socket for reads and writes; nil unless StopWaiting is in effect.
	nonblocking atomic.Pointer[nonblock.Socket]
}

// Accept wraps an accepted connection. If the remote address is one of o.Proxies, it first reads
// the PROXY header. This may take o.HeaderTimeout, so call Accept on the connection's own
// goroutine. After an error, the caller must close c.
func Accept(c net.Conn, o *Options) (*Conn, error) {
	client, err := originOf(c, o)
	if err != nil {
		return nil, err
	}
	return &Conn{socket: c, remote: client.address, options: o, proxySecure: client.secure, proxyVersion: client.version}, nil
}

// StartTLS performs a TLS handshake as the server. If the caller has unread bytes that came after
// the STARTTLS line, it returns ErrPipelined. After an error, the connection can only be closed.
func (c *Conn) StartTLS(ctx context.Context, config *tls.Config, unread int) error {
	if unread > 0 {
		return ErrPipelined
	}
	if t := c.options.HandshakeTimeout; t > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t)
		defer cancel()
	}
	// The write deadline of an earlier Write must not end the handshake.
	if err := c.socket.SetDeadline(time.Time{}); err != nil {
		return err
	}
	var socket net.Conn = &belowTLS{c.socket, c}
	if c.options.Turns != nil {
		turn := &turn{ctx: ctx, turns: c.options.Turns}
		defer turn.leave() // after an error
		socket = &turnConn{socket, turn}
	}
	t := tls.Server(socket, config)
	err := t.HandshakeContext(ctx)
	if err != nil {
		c.failed.Store(true)
		return err
	}
	c.tls.Store(t)
	// TLS 1.3 ends with a message of the client. Postfix sends its next command only when that is acknowledged.
	c.AcknowledgeNow()
	return nil
}

// TLS returns the state of the TLS connection, and false without TLS.
func (c *Conn) TLS() (tls.ConnectionState, bool) {
	if t := c.tls.Load(); t != nil {
		return t.ConnectionState(), true
	}
	return tls.ConnectionState{}, false
}

// Secure reports whether the client uses TLS, to this server or to a trusted proxy. The version is 0
// if the proxy does not name it.
func (c *Conn) Secure() (version uint16, secure bool) {
	if state, ok := c.TLS(); ok {
		return state.Version, true
	}
	return c.proxyVersion, c.proxySecure
}

// StartDeflate compresses all further data in both directions (RFC 4978). Like StartTLS, it fails
// if there are unread bytes. Afterwards, a caller cannot wait for input by polling the socket,
// because the decompressor may still have data: call Read and let it block.
func (c *Conn) StartDeflate(d *Deflate, unread int) error {
	if unread > 0 {
		return ErrPipelined
	}
	// If the caller has left a read deadline, remove it: the decompressor does not survive a
	// timeout.
	if err := c.socket.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	c.deflate, c.inflate = d, newInflater(c.top())
	return nil
}

// CloseWrite ends the output. The caller can still read, and must call Close later. It fails before the
// end of a TLS handshake, and for connections that cannot be closed in one direction.
func (c *Conn) CloseWrite() error {
	if c.deflate != nil {
		// A last block without data (RFC 1951 §3.2.3): some clients report an incomplete stream
		// otherwise.
		if _, err := c.write([]byte{3, 0}); err != nil {
			return err
		}
	}
	if c.failed.Load() {
		return net.ErrClosed
	}
	if t := c.tls.Load(); t != nil {
		c.closing.Store(true)
		if err := t.CloseWrite(); err != nil {
			return err
		}
	}
	if s, ok := c.socket.(halfCloser); ok {
		return s.CloseWrite()
	}
	return errors.ErrUnsupported
}

// A halfCloser is a socket whose sending half can end alone.
type halfCloser interface {
	CloseWrite() error
}

var _ halfCloser = (*net.TCPConn)(nil)

// Compressed reports whether StartDeflate was called.
func (c *Conn) Compressed() bool { return c.deflate != nil }

// top returns the connection below compression: TLS, or the socket.
func (c *Conn) top() net.Conn {
	if t := c.tls.Load(); t != nil {
		return t
	}
	return c.bottom()
}

// bottom returns the connection below TLS.
func (c *Conn) bottom() net.Conn {
	if s := c.nonblocking.Load(); s != nil {
		return s
	}
	return c.socket
}

// SetWriteTimeout replaces Options.WriteTimeout for the later writes of this connection; 0 restores it.
func (c *Conn) SetWriteTimeout(timeout time.Duration) { c.writeTimeout.Store(int64(timeout)) }

// writeBottom writes to the connection below TLS, within the write timeout.
func (c *Conn) writeBottom(p []byte) (int, error) {
	if s := c.nonblocking.Load(); s != nil {
		return s.Write(p)
	}
	timeout := cmp.Or(time.Duration(c.writeTimeout.Load()), c.options.WriteTimeout)
	return nonblock.WriteSlowly(c.socket, p, timeout)
}

// StopWaiting makes Write return at once, and Read too if the caller polls the socket. The caller
// must then observe the rules of the result. It is nil if the connection does not support this.
func (c *Conn) StopWaiting(polled bool) *nonblock.Socket {
	s := nonblock.New(c.socket)
	if s != nil && !polled {
		s.LetReadsWait()
	}
	c.nonblocking.Store(s)
	return s
}

// ResumeWaiting undoes StopWaiting. If output still waits for Flush, later writes fail.
func (c *Conn) ResumeWaiting() {
	if c.nonblocking.Swap(nil).Backlogged() {
		c.failed.Store(true)
	}
}

// NetConn returns the socket, so that the caller can wait for input by polling it. With
// compression, polling is not possible, and NetConn returns nil.
func (c *Conn) NetConn() net.Conn {
	if c.inflate != nil {
		return nil
	}
	return c.socket
}

func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.read(p)
	c.checkFirstInput(p[:n])
	c.measure(n)
	return n, err
}

// read reads from the highest layer.
func (c *Conn) read(p []byte) (int, error) {
	if c.inflate != nil {
		return c.inflate.Read(p)
	}
	return rawio.Read(c.top(), p)
}

// SetMeter makes the Conn call meter with the size of all input, on the goroutine that reads it: of
// the TLS handshake, and of the data that Read returns. Nil ends this. Any goroutine may call it.
func (c *Conn) SetMeter(meter func(n int)) {
	if meter == nil {
		c.meter.Store(nil)
		return
	}
	c.meter.Store(&meter)
}

func (c *Conn) measure(n int) {
	meter := c.meter.Load()
	if meter != nil && n > 0 {
		(*meter)(n)
	}
}

// A belowTLS is the socket below TLS. It checks and measures the input until the handshake is complete,
// because package tls collects unfinished messages of up to 256 KiB.
type belowTLS struct {
	net.Conn
	owner *Conn
}

func (c *belowTLS) Write(p []byte) (int, error) {
	if c.owner.tls.Load() == nil || c.owner.closing.Load() {
		return c.owner.bottom().Write(p) // the handshake and Close have deadlines of their own
	}
	return c.owner.writeBottom(p)
}

func (c *belowTLS) Read(p []byte) (int, error) {
	n, err := rawio.Read(c.owner.bottom(), p)
	if c.owner.tls.Load() == nil {
		c.owner.checkFirstInput(p[:n])
		c.owner.measure(n)
	}
	return n, err
}

// Write writes all of p, subject to WriteTimeout. With compression, each Write is flushed to the
// client, so write whole responses.
func (c *Conn) Write(p []byte) (int, error) {
	if c.deflate != nil {
		return c.deflate.Compress(c.write, p)
	}
	return c.write(p)
}

// WriteFailed reports whether a Write has failed. All later ones fail too.
func (c *Conn) WriteFailed() bool { return c.failed.Load() }

// write writes to the layer below compression.
func (c *Conn) write(p []byte) (int, error) {
	if c.failed.Load() {
		return 0, net.ErrClosed
	}
	write := c.writeBottom
	if t := c.tls.Load(); t != nil {
		write = t.Write
	}
	waits := c.nonblocking.Load() == nil
	chunk := len(p)
	if waits {
		chunk = writeChunk
	}
	written := 0
	for {
		c.writes.Add(1)
		n, err := write(p[written:min(written+chunk, len(p))])
		c.writes.Add(1)
		written += n
		if err != nil {
			c.failed.Store(true)
			return written, err
		}
		if written == len(p) {
			return written, nil
		}
	}
}

// Close ends the connection. With TLS it sends a close_notify alert, unless a Write has failed: the
// alert would then wait behind data that the client does not read.
func (c *Conn) Close() error {
	if t := c.tls.Load(); t != nil && !c.failed.Load() {
		c.closing.Store(true)
		return t.Close()
	}
	return c.socket.Close()
}

// LocalAddr returns the socket's address.
func (c *Conn) LocalAddr() net.Addr { return c.socket.LocalAddr() }

// RemoteAddr returns the client's address. Behind a trusted proxy, it comes from the PROXY header.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetReadDeadline implements net.Conn. With compression it fails, because the decompressor does not
// survive a timeout.
func (c *Conn) SetReadDeadline(t time.Time) error {
	if c.inflate != nil {
		return errors.ErrUnsupported
	}
	return c.socket.SetReadDeadline(t)
}

// SetWriteDeadline fails: each Write sets its own deadline.
func (c *Conn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// SetDeadline fails, like SetWriteDeadline.
func (c *Conn) SetDeadline(time.Time) error { return errors.ErrUnsupported }
