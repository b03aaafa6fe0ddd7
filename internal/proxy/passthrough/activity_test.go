package passthrough

import (
	"io"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestPOP3Deletions: the size of the packets does not matter.
func TestPOP3Deletions(t *testing.T) {
	for commands, want := range map[string]ending.Activity{
		"RETR 1\r\nQUIT\r\n":           0,
		"RETR 1\r\ndele 1\r\nRETR 2\n": ending.Uncommitted,
		"DELE 1\r\nQUIT":               ending.Uncommitted,
		"DELE 1\r\nRSET\r\nQUIT\r\n":   0,
		"\nDELE 1\r\nQUIT\r\n":         ending.Writing,
		"TOP DELE\r\n":                 0,
	} {
		for size := 1; size <= len(commands); size++ {
			var a activity
			for packet := range slices.Chunk([]byte(commands), size) {
				a.readPOP3(packet)
			}
			if a.flags != want {
				t.Errorf("%q in packets of %d: got %b, want %b", commands, size, a.flags, want)
			}
		}
	}
}

// TestUnfinishedWorkIsNotIdle: a client may be silent before its QUIT, and within a mail transaction.
func TestUnfinishedWorkIsNotIdle(t *testing.T) {
	t.Parallel()
	notice := ending.NewNotice()
	follow := withTarget(func(t *Target) { t.Notice = notice })
	pop3 := newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK in\n", "DELE": "+OK\n", "RSET": "+OK\n"})
	smtp := newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250 AUTH PLAIN\n", "AUTH": "235 in\n", "MAIL": "250 OK\n", "RSET": "250 OK\n"})
	_, dialPOP3 := start(t, POP3, pop3, follow)
	_, dialSMTP := start(t, Submission, smtp, follow)
	deleting, sending := dialPOP3().logIn(POP3), dialSMTP().logIn(Submission)
	deleting.say("DELE 1", "+OK\n")
	sending.say("MAIL FROM:<ada>", "250 OK\n")
	idle := dialPOP3().logIn(POP3)

	notice.Give(ending.NewPlan(ending.Reload, ending.Options{Reason: ending.Moved}))
	idle.ends(goodbye(POP3, ending.Moved))
	deleting.say("RSET", "+OK\n")
	sending.say("RSET", "250 OK\n")
	deleting.ends(goodbye(POP3, ending.Moved))
	sending.ends(goodbye(Submission, ending.Moved))
}

// TestChangesAreWrites: work that the server may have completed gets the grace period.
func TestChangesAreWrites(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		service        Service
		sent, lastLine string
	}{
		"DATA": {Submission, "MAIL FROM:<ada>\nDATA\ntext\n.\n", "."},
		"BDAT": {Submission, "MAIL FROM:<ada>\nBDAT 6 LAST\ntext\n", "text"},
		"QUIT": {POP3, "DELE 1\nQUIT\n", "QUIT"},
	} {
		t.Run(name, func(t *testing.T) {
			greetings := map[Service]string{Submission: "220 x\n", POP3: "+OK\n"}
			f := newFake(t, greetings[tt.service], map[string]string{
				"EHLO": "250-x\n250-CHUNKING\n250 AUTH PLAIN\n", "AUTH": "235 in\n", "MAIL": "250 OK\n", "DATA": "354 go on\n",
				"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK in\n", "DELE": "+OK\n",
			})
			s, dial := start(t, tt.service, f)
			io.WriteString(dial().logIn(tt.service), crlf(tt.sent))
			testwait.Until(t, "the server has the change", func() bool {
				f.mu.Lock()
				defer f.mu.Unlock()
				return slices.Contains(f.lines, tt.lastLine)
			})
			session := s.Sessions(func(*Session) bool { return true })[0]
			defer session.client.Close()
			if got := session.client.work.Activity(); got&ending.Writing == 0 {
				t.Errorf("got the activity %b", got)
			}
		})
	}
}

// TestWriteRunsUntilItEnds: the answer to an earlier pipelined command does not end it.
func TestWriteRunsUntilItEnds(t *testing.T) {
	l := &link{Session: &Session{client: new(client)}}
	l.answered.Store(time.Now().UnixNano())
	if err := l.beginWrite(); err != nil {
		t.Fatal(err)
	}
	if got, want := l.client.work.Activity(), ending.Writing|ending.Running; got != want {
		t.Errorf("got the activity %b, want %b", got, want)
	}
}

// A plannedWork lets a Plan change the state of a client that has no connection.
type plannedWork struct{ work *ending.Work }

func (p plannedWork) Work() *ending.Work { return p.work }
func (plannedWork) User() string         { return "ada" }
func (plannedWork) Leave(ending.Reason)  {}
func (plannedWork) Close() error         { return nil }

// TestLastCommands: late in a planned end only QUIT reaches the server, and after the end nothing does.
func TestLastCommands(t *testing.T) {
	for _, tt := range []struct {
		cause   ending.Cause
		command string
		passes  bool
	}{
		{ending.PassthroughReload, "RETR 1\r\n", false},
		{ending.PassthroughReload, "quit\r\n", true},
		{ending.Kick, "QUIT\r\n", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &client{}
			c.stopOnce.Do(func() {}) // there is no connection to stop
			c.work.Set(ending.Running)
			defer c.work.End()
			ending.NewPlan(tt.cause, ending.Options{}).Add(plannedWork{&c.work})
			time.Sleep(2 * ending.MinTime)

			l := &link{Session: &Session{Service: POP3, client: c}}
			err := l.admit([]byte(tt.command), true)
			if (err == nil) != tt.passes {
				t.Errorf("%+v: got %v", tt, err)
			}
		})
	}
}

// TestQuitIsReported: it is abandoned unless the server ends the session of its own accord. The
// fake, like Dovecot with TLS, closes a connection when its input ends.
func TestQuitIsReported(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		command   string
		end       func(*passthroughTest, *dialogue)
		abandoned bool
	}{
		"the server closes": {"quit crash", func(*passthroughTest, *dialogue) {}, false},
		"a kick":            {"quit", func(s *passthroughTest, _ *dialogue) { s.End(func(*Session) bool { return true }) }, true},
		"the client closes": {"quit", func(_ *passthroughTest, client *dialogue) { client.Close() }, true},
	} {
		sent := make(chan struct{})
		ended := make(chan bool, 1)
		report := withTarget(func(t *Target) {
			t.SentQuit = func(func() time.Time) func(bool) {
				close(sent)
				return func(abandoned bool) { ended <- abandoned }
			}
		})
		f := newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK in\n", "DELE": "+OK\n"})
		s, dial := start(t, POP3, f, report, func(o *Options) { o.WriteTimeout = time.Second })
		client := dial().logIn(POP3)
		client.say("DELE 1", "+OK\n")
		io.WriteString(client, tt.command+"\r\n")
		<-sent
		tt.end(s, client)
		if abandoned := <-ended; abandoned != tt.abandoned {
			t.Errorf("%s: abandoned: %t", name, abandoned)
		}
	}
}

// TestQuitWaitsOnlyForTheServer: the time for which replies wait for a slow client does not count.
func TestQuitWaitsOnlyForTheServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var l link
		sent := time.Now()
		time.Sleep(time.Minute)
		for passed, want := range map[int64]time.Time{
			0:                                 sent,
			sent.Add(-time.Second).UnixNano(): sent,
			sent.Add(time.Second).UnixNano():  sent.Add(time.Second),
			math.MaxInt64:                     time.Now(),
		} {
			l.passedReply.Store(passed)
			if got := l.waitingSince(sent); !got.Equal(want) {
				t.Errorf("last reply at %d: got %v, want %v", passed, got, want)
			}
		}
	})
}
