package connpool

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A server whose processes are all in use does not say so. Courier and Cyrus leave new connections
// without a greeting, and Dovecot delays their logins, then refuses them. A slow server looks the
// same, so the pool first closes connections that nobody uses. Spare watchers follow only after signs
// that neither wrong passwords nor a broken account can cause: a greeting that stays out, or hang-ups
// of Dovecot in logins.

const (
	// shedBatch is the number of connections that are closed at once, so that the next few logins
	// need not wait.
	shedBatch = 8
	// shedRate limits the searches for such connections in a second: each visits all accounts.
	shedRate = 10
)

// connectShedding is connect. If a client waits for its first connection, and the server may be full,
// it closes unused connections and tries once more.
func (s *Server) connectShedding(ctx context.Context, at *attempt) (*imapclient.Conn, error) {
	c, err := s.connect(ctx, at)
	upTo := scheduler.SpareUnused
	switch {
	case !at.urgent():
		return c, err
	case errors.Is(err, io.ErrUnexpectedEOF) && at.greetedByDovecot:
		s.decide(func(b *scheduler.Backend, now time.Time) {
			if b.HungUp(now, at.account, now.Sub(at.greeted)) {
				upTo = scheduler.SpareWatcher
			}
		})
	case imapclient.CodeOf(err) != imap.ResponseCodeUnavailable || atLimit(err):
		return c, err
	}
	if !s.shed(upTo) {
		return c, err
	}
	if err := pause.Sleep(ctx, scheduler.Slow); err != nil { // until the server's processes have ended
		return nil, err
	}
	return s.connect(ctx, at)
}

// lateLogin is longer than the usual delay of a wrong password's refusal, 2 seconds.
const lateLogin = 2500 * time.Millisecond

// shedUntil calls shed once in each period for an urgent attempt, until stop is called. After lateLogin
// it closes connections up to the rank late.
func (s *Server) shedUntil(at *attempt, period time.Duration, late scheduler.Rank) (stop func()) {
	if !at.urgent() {
		return func() {}
	}
	waiting, stop := context.WithCancel(s.open)
	began := time.Now()
	s.start(func() {
		for pause.Sleep(waiting, period) == nil {
			if recent(began, lateLogin) {
				s.shed(scheduler.SpareUnused)
				continue
			}
			s.shed(late)
			period = lateLogin
		}
	})
	return stop
}

// shed closes some spare connections of any users, and reports whether there were any.
func (s *Server) shed(upTo scheduler.Rank) bool {
	if !s.shedding.Allow() {
		return false
	}
	e := scheduler.Eviction{UpTo: upTo, Suspected: true}
	if upTo > scheduler.SpareUnused {
		e.KeepRoom = scheduler.MaxRefusalDelay // the watchers would take the room back at once
	}
	accounts := s.inUse()
	closed := 0
	for closed < shedBatch && evict(accounts, e) {
		closed++
	}
	const text = "backend seems to have no room for further connections: spare ones are closed"
	if closed > 0 && upTo > scheduler.SpareUnused {
		if due, _ := s.oddLines.Due(text); due {
			s.o.Log.Warn().Msg(text)
		}
	}
	return closed > 0
}
