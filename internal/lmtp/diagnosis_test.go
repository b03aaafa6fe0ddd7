package lmtp

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
	"github.com/starling-mail/starling/mailbox"
)

// outcomes returns the recorded outcome of each delivery.
func (s *testServer) outcomes() (list []clientstage.Outcome) {
	for _, count := range s.frontend.Stages().Counts() {
		if count.Stage != clientstage.Delivery {
			continue
		}
		for outcome, n := range count.Attempts {
			for range n {
				list = append(list, clientstage.Outcome(outcome))
			}
		}
	}
	return list
}

// TestOperatorLearnsOfEachResult checks the log, the status, the user's errors and the counters after one mail.
func TestOperatorLearnsOfEachResult(t *testing.T) {
	backend := script(t, nil, map[string]string{"RCPT TO:<far-unknown": "550 No such user"})
	for _, c := range []struct {
		user    string
		size    int
		level   string
		outcome clientstage.Outcome
		kept    string // the command, the reply, and whether the cause is kept
	}{
		{"alice", 0, "info", clientstage.OK, ""},
		{"far", 0, "info", clientstage.OK, ""},
		{"nobody", 0, "info", clientstage.Refused, "RCPT 550 5.1.1 true"},
		{"lookup-down", 0, "error", clientstage.Failed, "RCPT 451 4.3.0 true"},
		{"full", 0, "info", clientstage.Refused, "DATA 452 4.2.2 true"},
		{"down", 0, "error", clientstage.Failed, "DATA 451 4.3.0 true"},
		{"alice", 1000, "warn", clientstage.Refused, "DATA 552 5.3.4 true"},
		{"far-unknown", 0, "info", clientstage.Refused, "RCPT 550 No false"},
		{"far-paused", 0, "info", clientstage.Aborted, "RCPT 451 4.3.0 true"},
	} {
		var log strings.Builder
		s := newTestServer(t, func(o *Options) {
			o.Store = deferringStore{o.Store.(*fakeStore)}
			o.MaxMessage = 1000
			o.Log = zerolog.New(zerolog.SyncWriter(&log)).Level(zerolog.InfoLevel)
			o.Route = func(context.Context, string) (*Route, error) {
				if c.user == "far-paused" {
					return nil, gate.ErrPaused
				}
				return &Route{Address: backend.address}, nil
			}
		})
		to := c.user + "@example.org"
		send(t, s.client(t), "", "Message-ID: <one@x>\r\n\r\n"+strings.Repeat("x", c.size), to)
		s.stopped(t)

		line := log.String()
		wasReceived := c.size == 0 && !strings.HasPrefix(c.kept, "RCPT")
		if !strings.HasPrefix(line, `{"level":"`+c.level) || strings.Contains(line, "one@x") != wasReceived {
			t.Errorf("%+v: logged %s", c, line)
		}
		if got := s.outcomes(); len(got) != 1 || got[0] != c.outcome {
			t.Errorf("%+v: outcomes %v", c, got)
		}
		kept := ""
		for _, e := range s.RefusalsOf(to) {
			kept += strings.Repeat(fmt.Sprintf("%s %s %s %t", e.Command, e.Status, strings.Fields(e.Text)[0], e.Cause != ""), e.Count)
		}
		if kept != c.kept {
			t.Errorf("%+v: kept %q", c, kept)
		}
		if got := s.Stats(); got.Delivered+got.Deferred+got.Refused != 1 {
			t.Errorf("%+v: counted %+v", c, got)
		}
		if got := s.frontend.Stages().Recipients(0)[to].Server; (got == backend.address) != (c.user == "far") {
			t.Errorf("%+v: delivered at %q", c, got)
		}
	}
}

// TestAdviceInStatus checks the words with which "imapd status" explains a failed delivery.
func TestAdviceInStatus(t *testing.T) {
	s := &session{srv: New(Options{Store: newFakeStore()}), ctx: t.Context()}
	for _, c := range []struct {
		err              error
		replied, bounces bool
		remedy           string
	}{
		{err: failed("append", mailbox.Unavailable)},
		{err: errLoop},
		{err: reply(550, 5, 1, 1, "unknown"), replied: true, bounces: true},
		{err: failed("receive", mailbox.TooBig), bounces: true, remedy: "lmtp.max_message"},
		{err: ErrElsewhere, remedy: "[[upstream]]"},
	} {
		got := s.receptionResult(c.err)
		if got.Replied != c.replied || (got.Impact != "") != c.bounces || !strings.Contains(got.Remedy, c.remedy) {
			t.Errorf("%v: %+v", c.err, got)
		}
		if c.remedy != "" && !strings.Contains(got.Err.Error(), c.err.Error()) {
			t.Errorf("%q lacks the cause %q", got.Err, c.err)
		}
	}
}

// TestSenderGivesUp: an unfinished message is no fault of the node.
func TestSenderGivesUp(t *testing.T) {
	for _, input := range []string{"DATA\r\nx", "BDAT 1\r\nxRSET\r\n"} {
		s := newTestServer(t, nil)
		d := s.talk(t)
		d.begin("alice@example.org")
		d.send("%s", input)
		d.hangUp()
		s.stopped(t)
		if got := fmt.Sprint(s.outcomes()); got != "[aborted]" {
			t.Errorf("%q: %s", input, got)
		}
	}
}

// hangUp ends the client's input, and waits until the server has closed the connection.
func (d *dialogue) hangUp() {
	d.Conn.(*net.UnixConn).CloseWrite()
	io.Copy(io.Discard, d.r)
}

// TestTraceOfForwardedMail: a trace shows both connections, and why each has ended.
func TestTraceOfForwardedMail(t *testing.T) {
	hub := tracingtest.NewHub()
	backend := script(t, nil, map[string]string{"greeting": "220 backend", "RCPT": "421 going down"})
	s := newTestServer(t, func(o *Options) {
		o.Trace = hub
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) { return &Route{Address: backend.address}, nil }
	})
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice@example.org"}})
	d := s.talk(t)
	d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice+news@example.org>\r\n")
	d.hangUp()
	text := trace.Stop()
	for part, want := range map[string]int{"connected": 2, "220 backend": 1, "RCPT TO:": 2, "closed: 421": 1, "closed: EOF": 1} {
		if strings.Count(text, part) != want {
			t.Errorf("want %q %d times in:\n%s", part, want, text)
		}
	}
}

func TestTraceOfAlias(t *testing.T) {
	hub := tracingtest.NewHub()
	s := newTestServer(t, func(o *Options) { o.Trace = hub })
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice@example.org"}})
	send(t, s.client(t), "", testMail, "ally@example.org")
	tracingtest.Shows(t, trace.Stop(), "client > RCPT TO:<ally@example.org>")
}

// TestHealthOfRoutes: a server is blamed only for its own failures, and each accepted recipient is reported.
func TestHealthOfRoutes(t *testing.T) {
	for _, c := range []struct {
		greeting string
		held     error
		want     string
	}{
		{"220 x", nil, "greeted accepted accepted result result "},
		{"421 busy", nil, "greeted failed "},
		{"220 x", io.ErrClosedPipe, ""},
	} {
		var events strings.Builder
		s := forwardingTo(t, Route{
			Address:  script(t, nil, map[string]string{"greeting": c.greeting}).address,
			Held:     func() error { return c.held },
			Greeted:  func(error) { events.WriteString("greeted ") },
			Failed:   func() { events.WriteString("failed ") },
			Accepted: func() { events.WriteString("accepted ") },
			Result:   func(error) { events.WriteString("result ") },
		})
		send(t, s.client(t), "", testMail, "alice@example.org", "alice@example.org")
		s.stopped(t)
		if events.String() != c.want {
			t.Errorf("%+v: got %q", c, events.String())
		}
	}
}

func TestCanceledDeliveryBlamesNoServer(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := forwardingTo(t, Route{
		Dial: func(dialing context.Context) (net.Conn, string, error) {
			cancel()
			<-dialing.Done()
			return nil, "", dialing.Err()
		},
		Failed: func() { t.Error("the server is reported as unreachable") },
	})
	if err := s.Deliver(ctx, "alice", "", strings.NewReader(testMail)); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("got %v, want a temporary error", err)
	}
}

func TestPanicIsLogged(t *testing.T) {
	var log strings.Builder
	s := newTestServer(t, func(o *Options) { o.Log = zerolog.New(zerolog.SyncWriter(&log)).Level(zerolog.ErrorLevel) })
	d := s.talk(t)
	d.begin("panic@example.org")
	d.send("DATA\r\n.\r\n")
	d.hangUp()
	s.stopped(t)
	if !strings.Contains(log.String(), "store panics") {
		t.Errorf("logged %q", &log)
	}
}

// A detailStore knows that the first form of an address is no user.
type detailStore struct{ deferringStore }

func (detailStore) Narrow(candidates []auth.Recipient) []auth.Recipient { return candidates[1:] }

func TestRefusalCountsOnceForEachName(t *testing.T) {
	backend := script(t, nil, map[string]string{"RCPT": "550 No such user"})
	s := newTestServer(t, func(o *Options) {
		o.Store = detailStore{deferringStore{o.Store.(*fakeStore)}}
		o.Route = func(context.Context, string) (*Route, error) { return &Route{Address: backend.address}, nil }
	})
	send(t, s.client(t), "", testMail, "far+news@example.net")
	for _, name := range []string{"far@example.net", "far+news@example.net", "far+news"} {
		for _, e := range s.RefusalsOf(name) {
			if e.Count != 1 {
				t.Errorf("%s has %d refusals", name, e.Count)
			}
		}
	}
	if len(s.RefusalsOf("far@example.net")) != 1 {
		t.Error("the refusal was not kept")
	}
}
