package passthrough

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/mailbox"
)

// A Session is a client that has logged in.
type Session struct {
	ID      string // also in the log; unique in a cluster
	Service Service
	Account mailbox.AccountID
	User    string
	Agent   string // the administrator who has logged in for the user
	Login   auth.Login
	Address netip.Addr // of the client
	TLS     string     // such as "TLS 1.3"; empty without TLS
	Since   time.Time
	// Upstream and Server are Target.Upstream and Target.Address.
	Upstream, Server string

	client *client
	// The times of the last data from the client and to the client, in Unix nanoseconds. answered is 0
	// within a line and while the client is written to.
	asked, answered atomic.Int64
	inMessage       atomic.Bool // submission: from DATA or BDAT to the server's last reply
}

func (c *client) newSession(t *Target) *Session {
	s := &Session{
		Service:  c.o.Service,
		Account:  t.Login.Account,
		User:     t.Login.Name,
		Login:    t.Login,
		Address:  c.remote,
		Since:    time.Now(),
		Upstream: t.Upstream,
		Server:   t.Address,
		client:   c,
	}
	if t.Login.Agent != nil {
		s.Agent = t.Login.Agent.Name
	}
	if version, _ := c.conn.Secure(); version != 0 {
		s.TLS = tls.VersionName(version)
	}
	s.asked.Store(s.Since.UnixNano())
	s.answered.Store(s.Since.UnixNano())
	return s
}

// Active returns the time at which the client has last sent data.
func (s *Session) Active() time.Time { return time.Unix(0, s.asked.Load()) }

// EndBy adds the session to a planned end.
func (s *Session) EndBy(plan *ending.Plan) { plan.Add(s.client) }

// End ends the session at once, and tells the client why.
func (s *Session) End(why frontend.Reason) { s.client.Leave(why) }

// Sessions returns the sessions that match, in any order. A nil Server has none. While the login at
// the user's server is in progress, a provisional Session without an ID stands for the client.
func (s *Server) Sessions(match func(*Session) bool) (list []*Session) {
	if s == nil {
		return nil
	}
	frontend.Clients(s.frontend, func(c *client) bool {
		session := c.session.Load()
		if session != nil && c.ctx.Err() == nil && match(session) {
			list = append(list, session)
		}
		return false // the sessions are needed, not the clients
	})
	return list
}

// End ends the sessions that match, for an administrator, and returns their number.
func (s *Server) End(match func(*Session) bool) int {
	list := s.Sessions(match)
	for _, one := range list {
		one.End(frontend.Kicked)
	}
	return len(list)
}

// LogOut begins the planned end of the sessions that match. Nothing waits for it, so a running command gets
// all the time it needs.
func (s *Server) LogOut(match func(*Session) bool) {
	for _, one := range s.Sessions(func(*Session) bool { return true }) {
		if match(one) {
			one.EndBy(s.frontend.NewPlan(ending.PassthroughReload, frontend.Moved))
		}
	}
}

// betweenCommands reports whether the server has answered the client's last data, and when.
func (s *Session) betweenCommands() (since time.Time, ok bool) {
	answered := s.answered.Load()
	return time.Unix(0, answered), answered >= s.asked.Load() && !s.inMessage.Load()
}

// atLineEnd reports whether the client has got only whole lines, so that another one can follow.
func (s *Session) atLineEnd() bool {
	return s.answered.Load() != 0
}

// A link carries the data of a session between client and server.
type link struct {
	*Session
	server         *server
	activity       activity
	inHello        atomic.Bool  // submission: the next reply is for EHLO
	received, sent int64        // bytes from and to the client
	recipients     int          // submission: accepted since the last MAIL
	chunks         *headerCheck // submission with Target.Sender: for the message since the last MAIL

	// These are for beginCommand. replies counts the pieces of data from the server, and repliesBefore is its
	// value at the first byte of the current command.
	command       commandReader
	replies       atomic.Uint64
	repliesBefore uint64

	// pending is the command that waits for the first line of its answer, or nil.
	pending      atomic.Pointer[clientstage.Pending]
	serverClosed bool                 // see notingEnd; read after pass
	quitEnded    func(abandoned bool) // see Target.SentQuit; read after pass
	// passedReply is when the last data of the server had been written to the client, in Unix
	// nanoseconds. It is math.MaxInt64 during a write, which waits for the client.
	passedReply atomic.Int64

	writing sync.Mutex // to the client
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// noteCommands records data of the client. After an error, the data must not be acted on.
func (l *link) noteCommands(b []byte, now time.Time) error {
	_, beginsCommand := l.betweenCommands()
	l.asked.Store(now.UnixNano())
	if err := l.admit(b, beginsCommand); err != nil {
		return err
	}
	if l.Service != Submission {
		l.beginCommand(b)
	}
	l.received += int64(len(b))
	return nil
}

func (l *link) toServer(b []byte) (int, error) {
	now := time.Now()
	if err := l.noteCommands(b, now); err != nil {
		return 0, err
	}
	if l.activity.hasQuit && l.quitEnded == nil && l.server.SentQuit != nil {
		l.quitEnded = l.server.SentQuit(func() time.Time { return l.waitingSince(now) })
	}
	l.server.SetWriteDeadline(now.Add(l.client.srv.o.WriteTimeout))
	return l.server.Write(b)
}

// waitingSince returns the time since which a command that was sent at this time has been waiting
// for the server.
func (l *link) waitingSince(sent time.Time) time.Time {
	passed := time.Unix(0, min(l.passedReply.Load(), time.Now().UnixNano()))
	if passed.After(sent) {
		return passed
	}
	return sent
}

func (l *link) toClient(b []byte) (int, error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.Service != Submission {
		l.endCommand(b)
	}
	// The client's next command must count as later than this answer.
	began := time.Now()
	l.answered.Store(0)
	l.noteAnswer()
	defer l.noteAnswer()
	l.passedReply.Store(math.MaxInt64)
	n, err := l.client.Write(b)
	l.passedReply.Store(time.Now().UnixNano())
	l.sent += int64(n)
	if bytes.HasSuffix(b[:n], []byte("\n")) {
		l.answered.Store(began.UnixNano())
	}
	return n, err
}

// passData passes data in both directions until one side has ended, or the session must end. Then it ends the
// session, and returns the reason and whether the client can read a goodbye. If welcomeErr is set,
// the client has not got the answer to its login.
func (c *client) passData(welcomeErr error) (reason string, canRead bool) {
	l := &link{Session: c.session.Load(), server: c.server}
	open := &c.srv.stats[c.o.Service].open
	open.Add(1)
	var end passEnd
	switch {
	case welcomeErr != nil:
		end = passEnd{"failure", welcomeErr}
	case l.server.local != nil:
		end = l.serveLocal()
	default:
		end = l.pass()
	}
	if l.quitEnded != nil {
		l.quitEnded(!l.serverClosed) // a server closes the connection after QUIT
	}
	l.endLastCommand()
	c.server.close()
	open.Add(-1)
	c.srv.frontend.Logout(l.Account)
	c.server.done()
	c.log().
		Int64("received", l.received).
		Int64("sent", l.sent).
		Int64("seconds", int64(time.Since(l.Since)/time.Second)).
		Str("reason", end.reason).
		AnErr("error", end.err).
		Msg("logout")
	return end.reason, l.atLineEnd()
}

// A passEnd is the end of one direction of a session.
type passEnd struct {
	reason string // for the log
	err    error
}

// pass passes data until the session ends. It returns the reason for the log.
func (l *link) pass() passEnd {
	commands := func() error {
		_, err := io.Copy(writerFunc(l.toServer), l.client.r)
		l.end(clientstage.Result{Outcome: clientstage.Aborted}) // the server may now close without an answer
		return err
	}
	replies := func() error {
		_, err := io.Copy(writerFunc(l.toClient), l.server.r)
		_ = l.setFlags(0) // the server has ended the session
		return err
	}
	if l.Service == Submission {
		commands, replies = l.submit()
		defer l.client.srv.frontend.Set().CountSender(l.Account)()
	}
	ended := make(chan passEnd, 2)
	defer l.server.Notice.Follow(l.client)()
	var passing sync.WaitGroup
	passing.Go(func() { l.passDirection(commands, l.server.Conn, "client disconnected", ended) })
	// Any end of the server's data counts as a logout.
	passing.Go(func() { l.passDirection(l.notingEnd(replies), l.client.conn, "logout", ended) })

	end := l.supervise(ended)
	l.client.stop(net.ErrClosed)
	l.server.close()
	passing.Wait()
	return end
}

// passDirection runs pass, which writes to a connection. reason describes the end of its input.
func (l *link) passDirection(pass func() error, to net.Conn, reason string, ended chan<- passEnd) {
	err := pass()
	if err != nil && err != io.EOF {
		ended <- passEnd{"failure", err}
		return
	}
	ended <- passEnd{reason, nil}
	// Dovecot's login process closes a half-closed connection, which would look like the end of QUIT.
	awaitsQuit := to == l.server.Conn && l.quitEnded != nil
	half, ok := to.(halfCloser)
	if ok && !awaitsQuit && l.client.ctx.Err() == nil {
		half.CloseWrite() // the other side may still answer
	}
}

// supervise waits until both directions have ended, or the session must end.
func (l *link) supervise(ended <-chan passEnd) passEnd {
	c := l.client
	var first passEnd                  // of the direction that has ended first
	var secondOverdue <-chan time.Time // limits the wait for the other direction
	for {
		select {
		case end := <-ended:
			if first.reason != "" { // both directions have ended
				return first
			}
			// A write fails as soon as the lease is lost, perhaps before this loop has seen Lost.
			if end.err != nil && l.server.leaseErr() != nil {
				c.stop(l.server.lostReason())
			}
			if c.ctx.Err() != nil {
				continue // its cause is the reason
			}
			if end.err != nil {
				return end
			}
			first = end
			secondOverdue = time.After(c.srv.o.WriteTimeout)
		case <-secondOverdue:
			return first
		case <-c.ctx.Done():
			return passEnd{reason: cmp.Or(first.reason, context.Cause(c.ctx).Error())}
		case <-l.server.Lost:
			c.stop(l.server.lostReason())
		}
	}
}

// lostReason tells the client and the log why the node must not use the server any more.
func (t *Target) lostReason() frontend.Reason {
	err := t.leaseErr()
	if err == nil {
		return frontend.Moved
	}
	return frontend.Reason(err.Error() + ", log in again")
}

// A halfCloser is a connection whose sending half can end alone.
type halfCloser interface {
	CloseWrite() error
}
