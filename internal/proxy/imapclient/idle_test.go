package imapclient_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestIdle checks that updates are passed on immediately, that hours of silence are allowed, and
// that DONE ends IDLE.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := play(t, "* OK [CAPABILITY IMAP4rev1 IDLE] hi\n", step{"IDLE", "+ idling\n"}, step{"DONE", "* 5 EXISTS\n$ OK\n"}, step{"NOOP", "$ OK\n"})
		c := s.dial()
		var seen []imapclient.Update
		var at []time.Duration
		start := time.Now()
		c.Updates = func(u imapclient.Update) { seen, at = append(seen, u), append(at, time.Since(start)) }
		for i, text := range []string{"* OK still here\n", "* 3 EX", "ISTS\n* 2 EXPUNGE\n", "* 1 FETCH (UID 3 FLAGS (\\Seen))\n"} {
			time.AfterFunc(time.Duration(i+1)*time.Hour, func() { s.nc.Send(strings.ReplaceAll(text, "\n", "\r\n")) })
		}
		until, cancel := context.WithTimeout(t.Context(), 5*time.Hour)
		defer cancel()
		if err := c.Idle(t.Context(), until); err != nil || time.Since(start) != 5*time.Hour {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
		same(t, "times", at, []time.Duration{time.Hour, 3 * time.Hour, 3 * time.Hour, 4 * time.Hour, 5 * time.Hour})
		if len(seen) != 5 || seen[0].Kind != imapclient.Notice || seen[1].Num != 3 || seen[3].Row.UID != 3 || seen[4].Num != 5 {
			t.Errorf("updates %+v", seen)
		}
		do(t, c, &imapclient.Noop{})
	})
}

// TestIdleEndedByUpdate checks that the Updates function can end IDLE.
func TestIdleEndedByUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "IDLE", step{"IDLE", "+ idling\n* 5 EXISTS\n"}, step{"DONE", "$ OK\n"})
		until, done := context.WithCancel(t.Context())
		c.Updates = func(imapclient.Update) { done() }
		if err := c.Idle(t.Context(), until); err != nil {
			t.Fatal(err)
		}
		usable(t, c)
	})
}

// TestIdleEndsOtherwise covers three cases: the server refuses IDLE, the server ends IDLE, and the
// context has already ended.
func TestIdleEndsOtherwise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "", step{"IDLE", "$ BAD what\n"}, step{"IDLE", "+ \n* 5 EXISTS\n$ OK enough\n"}, step{"IDLE", "+ \n"}, step{"DONE", "$ OK\n"})
		if _, ok := c.Idle(t.Context(), t.Context()).(*imapclient.StatusError); !ok {
			t.Error("no error for a refused IDLE")
		}
		if err := c.Idle(t.Context(), t.Context()); err != nil {
			t.Error(err)
		}
		until, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.Idle(t.Context(), until); err != nil {
			t.Error(err)
		}
		usable(t, c)
	})
}

// TestIdleUnanswered checks that the connection ends if the server does not answer DONE within the
// response timeout.
func TestIdleUnanswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "", step{"IDLE", "+ \n"}, step{"DONE", "* 7 EXISTS\n"})
		until, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		ended[*imapclient.NetworkError](t, c, c.Idle(t.Context(), until))
		if d := time.Since(start) - time.Hour; d != imapclient.DefaultTimeouts().Response {
			t.Errorf("timeout %v after DONE", d)
		}
	})
}

// TestIdleContinuedTwice checks that a second continuation request ends the connection.
func TestIdleContinuedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "", step{"IDLE", "+ \n+ \n"})
		ended[*imapclient.ProtocolError](t, c, c.Idle(t.Context(), t.Context()))
	})
}

// TestIdleThenNoop checks that NOOP follows DONE without waiting, and only if it is wanted.
func TestIdleThenNoop(t *testing.T) {
	c := dial(t, "IDLE", step{"IDLE", "+ idling\n"}, step{"DONE", ""}, step{"NOOP", "s1 OK\n* 4 EXISTS\n$ NO never mind\n"},
		step{"IDLE", "+ idling\n"}, step{"DONE", "$ OK\n"}, step{"NOOP", "$ OK\n"})
	var exists uint32
	c.Updates = func(u imapclient.Update) { exists = u.Num }
	until, stop := context.WithCancel(t.Context())
	stop()
	for _, wanted := range []bool{true, false} {
		if err := c.IdleThenNoop(t.Context(), until, func() bool { return wanted }); err != nil || exists != 4 {
			t.Fatalf("%d EXISTS, %v", exists, err)
		}
	}
	do(t, c, &imapclient.Noop{})
}
