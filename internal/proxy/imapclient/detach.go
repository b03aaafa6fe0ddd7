package imapclient

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/network/fence"
	"github.com/starling-mail/starling/internal/network/nonblock"
	"github.com/starling-mail/starling/internal/proxy/imaprelay"
)

// Detach hands the connection over to a relay, right after the login. It keeps its fence and its
// Observer. The Conn must not be used afterwards; after an error it is closed.
func (c *Conn) Detach(ctx context.Context) (*imaprelay.Link, error) {
	// Exchange may accept a wrong password, and NetEase needs the ID that the client has sent before
	// its login. Neither command of Prepare changes the state of the session.
	if !c.IsDovecot() && !c.IsCyrus() {
		if err := c.Prepare(ctx); err != nil {
			c.Close()
			return nil, err
		}
	}
	if err := c.Err(); err != nil {
		return nil, err
	}
	login := &imaprelay.Login{Capabilities: strings.Fields(c.capsAsSent), Unread: slices.Clone(c.r.buf[c.r.pos:c.r.end])}
	login.Alerts, _ = c.alerts.After(0)
	c.tap().Event("relayed from here on: the client's connection shows the commands and responses")

	d := &detached{Conn: c.socket, socket: c.socket}
	d.pauses.socket = c.socket.Conn
	d.pauses.limit = c.socket.timeouts().Keepalive
	if c.tls != nil {
		d.Conn = c.tls
	}
	link := &imaprelay.Link{Conn: d, Socket: nonblock.New(c.socket.Conn), Fenced: c.socket.held != nil, Login: login}
	link.Encrypted = c.tls != nil
	if link.Socket != nil {
		c.socket.Conn = link.Socket
		c.socket.timeouts = func() Timeouts { return Timeouts{} } // nothing waits but Flush
	}
	c.socket.established = false // only the relay knows when the server owes an answer
	c.socket.await(awaitNews)
	return link, nil
}

// A detached is the stream of a Conn after Detach. It implements imaprelay.Conn.
type detached struct {
	net.Conn // TLS, or the socket
	socket   *socket
	pauses   pauseWatch
	closed   atomic.Bool
}

// NetConn returns the socket for package park, or nil if it cannot be polled.
func (d *detached) NetConn() net.Conn {
	if polled, ok := d.socket.Conn.(*nonblock.Socket); ok {
		return polled
	}
	return nil
}

func (d *detached) Read(p []byte) (int, error) {
	n, err := d.Conn.Read(p)
	if errors.Is(err, syscall.ETIMEDOUT) && d.socket.observer != nil {
		d.socket.observer.Completed("IDLE", err) // the server has not answered TCP's keep-alive probes
	}
	return n, err
}

func (d *detached) Write(p []byte) (int, error) {
	defer d.pauses.wrote()
	return d.Conn.Write(p)
}

func (d *detached) CloseWrite() error {
	if secured, ok := d.Conn.(*tls.Conn); ok {
		return secured.CloseWrite()
	}
	if socket, ok := d.pauses.socket.(halfCloser); ok {
		return socket.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (d *detached) Close() error {
	if d.closed.Swap(true) {
		return nil
	}
	d.pauses.stop() // it must not undo the limit of fence.Close
	if d.socket.observer != nil {
		d.socket.observer.Closed()
	}
	if d.socket.held == nil {
		return d.socket.Conn.Close() // the last commands may still be on their way
	}
	return fence.Close(d.socket.Conn)
}

func (d *detached) Sent() {
	if d.socket.observer != nil {
		d.socket.observer.Sent()
	}
}

func (d *detached) Received() {
	if d.socket.observer != nil {
		d.socket.observer.Received()
	}
}

func (d *detached) Completed(r imaprelay.Result) {
	if d.socket.observer == nil {
		return
	}
	var err error
	switch r.Status {
	case "OK":
	case imaprelay.Unanswered:
		err = &NetworkError{Op: "read", Err: io.ErrUnexpectedEOF}
	default:
		err = &StatusError{
			Command:   r.Name,
			Type:      imap.StatusResponseType(r.Status),
			Code:      imap.ResponseCode(r.Code),
			Text:      r.Text,
			arguments: r.Arguments,
		}
	}
	d.socket.observer.Completed(r.Name, err)
	observer, ok := d.socket.observer.(imaprelay.MailObserver)
	if ok && r.Download {
		observer.Downloaded(err)
	}
	if ok && r.InboxValidity != 0 {
		observer.OpenedInbox(r.InboxValidity)
	}
	if ok && r.RenamedInbox {
		observer.RenamedInbox()
	}
}

// A halfCloser is a connection whose sending half can end alone.
type halfCloser interface {
	CloseWrite() error
}
