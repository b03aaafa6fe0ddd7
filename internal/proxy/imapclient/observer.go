package imapclient

import (
	"crypto/x509"
	"errors"
	"strings"

	"github.com/starling-mail/starling/internal/proxy/imaprelay"
	"github.com/starling-mail/starling/mailbox"
)

// An Observer learns how a server behaves on one connection. Its methods must not wait. Sent may be
// called at the same time as the others.
type Observer interface {
	// Connected gets the result of Dial.
	Connected(err error)
	// Secured gets the server's certificate after a Dial with TLS.
	Secured(*x509.Certificate)
	// LoggedIn gets the result of Login. account is the name of the user whose mail is opened.
	// agent is the user who acts for the account by SASL PLAIN, or empty.
	LoggedIn(account, agent string, err error)
	// Sent and Received are called after the login: when the server must answer, and when it has
	// sent data. Sent is not called for LOGOUT, which does no more than the end of the connection.
	Sent()
	Received()
	// Completed gets the result of each command after the login, by a name such as "UID FETCH".
	Completed(command string, err error)
	// Closed is called when the connection ends, on any goroutine.
	Closed()
}

// observe returns the Observer of a new connection, or nil.
func (d *Dialer) observe() Observer {
	if d.Observe == nil {
		return nil
	}
	return d.Observe(d.Addr)
}

// Certificate returns the server's certificate, or nil without TLS.
func (c *Conn) Certificate() *x509.Certificate {
	state := c.TLS()
	if state == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	return state.PeerCertificates[0]
}

// observeLogin reports the result of a login. After a success the socket reports its traffic.
func (c *Conn) observeLogin(a Auth, err error) {
	c.trace.loggedIn.Store(c.loggedIn)
	observer := c.socket.observer
	if observer == nil {
		return
	}
	observer.LoggedIn(a.account(), a.agent(), err)
	c.socket.established = err == nil
}

// observeCommands reports the commands of an operation that has ended with err.
func (c *Conn) observeCommands(err error) {
	if !c.socket.established {
		return
	}
	_, refused := errors.AsType[*StatusError](err)
	for _, p := range c.pending {
		switch {
		case p.unsent:
		case p.done && p.cmd.reply().Err != nil && c.lackedMessages(p):
		case p.done:
			c.observeCommand(p.cmd, p.cmd.reply().Err)
		case err != nil && !refused:
			c.observeCommand(p.cmd, err)
		}
	}
}

// observeOverdue reports the unanswered commands as timed out, although their client goes on waiting. A server
// that hangs must be known long before that wait ends.
func (c *Conn) observeOverdue(timeout error) {
	if !c.socket.established {
		return
	}
	for _, p := range c.pending {
		if !p.done {
			c.observeCommand(p.cmd, &NetworkError{Op: "read", Err: timeout})
		}
	}
}

// observeCommand reports the result of one command.
func (c *Conn) observeCommand(cmd Command, err error) {
	c.socket.observer.Completed(cmd.name(), err)
	observer, ok := c.socket.observer.(imaprelay.MailObserver)
	if !ok {
		return
	}
	switch cmd := cmd.(type) {
	case *Select:
		if err == nil && strings.EqualFold(cmd.Mailbox, mailbox.Inbox) && !cmd.UIDNotSticky {
			observer.OpenedInbox(cmd.UIDValidity)
		}
	case *Rename:
		if err == nil && strings.EqualFold(cmd.From, mailbox.Inbox) {
			observer.RenamedInbox()
		}
	case *Messages:
		if imaprelay.IsDownload([]byte(cmd.fetch.Items)) {
			observer.Downloaded(err)
		}
	}
}

// account returns the name of the user whose mail the credentials open.
func (a Auth) account() string {
	message := string(a.initial)
	switch a.mechanism {
	case "PLAIN":
		identity, rest, _ := strings.Cut(message, "\x00")
		if identity != "" {
			return identity
		}
		user, _, _ := strings.Cut(rest, "\x00")
		return user
	case "XOAUTH2":
		user, _, _ := strings.Cut(strings.TrimPrefix(message, "user="), "\x01")
		return user
	case "OAUTHBEARER":
		user, _, _ := strings.Cut(strings.TrimPrefix(message, "n,a="), ",")
		return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(user)
	}
	return a.user
}

// agent returns the user whose password opens the account of another user, or "".
func (a Auth) agent() string {
	identity, rest, _ := strings.Cut(string(a.initial), "\x00")
	if a.mechanism != "PLAIN" || identity == "" {
		return ""
	}
	user, _, _ := strings.Cut(rest, "\x00")
	return user
}
