package node

import (
	"bufio"
	"bytes"
	"compress/flate"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestRelayModeHints: a delivery wakes all sessions, and a write only the others in its mailbox.
func TestRelayModeHints(t *testing.T) {
	withAndWithoutTLS(t, "", func(t *testing.T, s *relaySite) {
		inbox, work, other := s.idling("inbox"), s.idling("Work"), s.idling("Other")
		s.hint("Ada")
		for _, session := range []relaySession{inbox, work, other} {
			session.refresh("* 1 EXISTS")
		}

		writer := s.idling("Work")
		writer.pass("DONE", "i OK done")
		writer.pass(`a STORE 1 +FLAGS.SILENT (\Flagged)`, "a OK stored")
		work.refresh(`* 1 FETCH (FLAGS (\Flagged))`)
		writer.pass("b UID COPY 1 INBOX", "b OK copied")
		inbox.refresh("* 2 EXISTS")
		writer.pass("c FETCH 1 BODY.PEEK[]", "c OK fetched")
		writer.pass("d EXPUNGE", "d OK nothing to expunge")
		writer.pass("e CLOSE", "e OK closed")

		writer.pass("i IDLE", "+ idling")
		for _, session := range []relaySession{inbox, work, other, writer} {
			session.pass("DONE", "i OK done")
		}
		if got := s.imap.Stats().Notifications.Count(); got != 5 {
			t.Errorf("got %d notifications, want 5", got)
		}
	})
}

// TestRelayModeHintsAreLimited: after a burst, the refreshes are paced, and no hint is lost.
func TestRelayModeHintsAreLimited(t *testing.T) {
	t.Parallel()
	const hints, burst, interval = 55, 50, 100 * time.Millisecond
	s := runRelaySite(t, false, "")
	session := s.idling("INBOX")
	began := time.Now()
	for i := range hints {
		s.hint("ada")
		session.refresh(fmt.Sprintf("* %d EXISTS", i+1))
	}
	if took, least := time.Since(began), (hints-burst-1)*interval; took < least {
		t.Errorf("%d refreshes took %v, want at least %v", hints, took, least)
	}
}

// TestRelayModeBothDirections: an upload passes while the client reads nothing of a download, and so do
// the commands of other clients.
func TestRelayModeBothDirections(t *testing.T) {
	withAndWithoutTLS(t, "", func(t *testing.T, s *relaySite) {
		session, bystander := s.selecting("INBOX"), s.selecting("INBOX")
		message := make([]byte, 12<<20) // more than the system's buffers
		rand.NewChaCha8([32]byte{}).Read(message)
		download := fmt.Appendf(nil, "* 1 FETCH (BODY[] {%d}\r\n%s)\r\na OK done\r\n", len(message), message)
		upload := fmt.Appendf(nil, "a FETCH 1 BODY.PEEK[]\r\nb APPEND x {%d+}\r\n%s\r\n", len(message), message)
		written := make(chan error, 2)
		send := func(to *relayPeer, data []byte) {
			_, err := to.Write(data)
			written <- err
		}
		receive := func(from *relayPeer, want []byte) {
			got := make([]byte, len(want))
			if _, err := io.ReadFull(from.Reader, got); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("the bytes differ: %v", err)
			}
		}
		go send(session.backend, download)
		go send(session.client, upload)
		receive(session.backend, upload)
		bystander.pass("n NOOP", "n OK done")
		receive(session.client, download)
		s.must(<-written)
		s.must(<-written)
	})
}

// TestRelayModeOwnCommands: the node answers in order, and the backend sees none of them.
func TestRelayModeOwnCommands(t *testing.T) {
	withAndWithoutTLS(t, "", func(t *testing.T, s *relaySite) {
		old := s.selecting("INBOX")
		old.client.say("a NOOP", "nonsense", "b COMPRESS {4+}", "gzip", "c NOOP", "d UNAUTHENTICATE", "e SELECT INBOX")
		old.backend.hear("a NOOP")
		old.backend.say("a OK done")
		old.backend.hear("c NOOP")
		old.backend.say("c OK done")
		old.client.hear("a OK", "* BAD", "b BAD", "c OK", "d OK", "e BAD log in first")
		old.backend.hearEnd()

		session := s.logIn(old.client)
		session.client.say("f COMPRESS DEFLATE")
		session.client.hear("f OK")
		deflater, err := flate.NewWriter(session.client.Conn, flate.BestSpeed)
		s.must(err)
		session.client.Reader = bufio.NewReader(clientconn.NewInflater(session.client.Conn))
		say := func(line string) {
			fmt.Fprintf(deflater, "%s\r\n", line)
			s.must(deflater.Flush())
		}
		say("g CAPABILITY")
		session.backend.hear("g CAPABILITY")
		session.backend.say("* CAPABILITY IMAP4rev1 COMPRESS=DEFLATE", "g OK done")
		session.client.hear("* CAPABILITY IMAP4rev1\r\n", "g OK")
		say("h UNAUTHENTICATE\r\ni LOGOUT")
		session.client.hear("h BAD")
		session.backend.hear("i LOGOUT")
	})
}

// TestRelayModeEnds: when one side closes, so does the other, after the data that is on its way.
func TestRelayModeEnds(t *testing.T) {
	withAndWithoutTLS(t, "", func(t *testing.T, s *relaySite) {
		session := s.selecting("INBOX")
		session.client.say("a CHECK")
		session.backend.hear("a CHECK")
		session.backend.say("* BYE go away")
		session.backend.Close()
		session.client.hear("* BYE go away")
		session.client.hearEnd()

		session = s.idling("INBOX")
		session.client.Close()
		session.backend.hearEnd()
		session.backend.Close()

		session = s.selecting("INBOX")
		session.client.say("a NOOP")
		s.must(session.client.Conn.(interface{ CloseWrite() error }).CloseWrite())
		session.backend.hear("a NOOP")
		session.backend.say("a OK done")
		session.backend.hearEnd() // with TLS only after the answer
		session.backend.say("* BYE no more input")
		session.backend.Close()
		session.client.hear("a OK", "* BYE no more input")
		session.client.hearEnd()

		for _, reason := range []string{"backend disconnected", "client disconnected"} {
			testwait.Until(t, "the log has "+reason, func() bool { return s.lines.has(reason) })
		}
		testwait.Until(t, "no session is counted", func() bool {
			stats := s.imap.Stats()
			return stats.Idle+stats.Selected+stats.Working == 0
		})
		for _, command := range s.imap.Stats().Commands {
			if got := command.Cut.Count(); (got == 1) != (command.Name == "CHECK") {
				t.Errorf("%s was cut %d times, want only CHECK, once", command.Name, got)
			}
		}
	})
}

// TestRelayModeRefusedLogin: the backend's refusal leaves the client free to try again.
func TestRelayModeRefusedLogin(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "imap.max_per_user = 1")
	client := s.connect()
	client.say("a LOGIN ada secret")
	backend, tag := s.acceptLogin()
	backend.say(tag + " NO [UNAVAILABLE] later")
	client.hear("a NO [UNAVAILABLE]")
	backend.hearEnd()
	s.logIn(client)

	client = s.connect()
	client.say("b LOGIN ada secret")
	backend, tag = s.acceptLogin()
	backend.say(tag + " OK [CAPABILITY IMAP4rev1] Logged in")
	client.hear("b NO [LIMIT]")
	backend.hearEnd()
}

func TestRelayModeTimers(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "imap.keepalive = '1s'\nimap.autologout = '3s'")
	session := s.idling("INBOX")
	session.client.hear("* OK Still here")
	for line := ""; !strings.HasPrefix(line, "* BYE idle too long"); {
		line = session.client.hear("* ")
	}
	session.backend.hearEnd()
}

// TestRelayModeBackendHangsInIdle: the client must not wait for mail that it will never be told of.
func TestRelayModeBackendHangsInIdle(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "imap.command_timeout = '2s'")
	session := s.idling("INBOX")
	s.hint("Ada")
	session.client.hear("* BYE [UNAVAILABLE] the server does not answer")
}

// TestRelayModeClientDoesNotRead: write_timeout ends the session, and frees the backend.
func TestRelayModeClientDoesNotRead(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "imap.write_timeout = '1s'")
	session := s.selecting("INBOX")
	session.backend.say("* 1 FETCH (BODY[] {1000000000}")
	if _, err := io.CopyN(session.backend, rand.NewChaCha8([32]byte{}), 1e9); err == nil {
		t.Error("the node has taken a gigabyte that the client has not read")
	}
	testwait.Until(t, "the log has the reason", func() bool { return s.lines.has("client does not read") })
}

// TestRelayModeDrain: a busy client goes on until it is idle.
func TestRelayModeDrain(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	idle, busy := s.idling("INBOX"), s.selecting("INBOX")
	busy.pass("a FETCH 1 BODY.PEEK[]", "* 1 FETCH (BODY[] {4}", "")
	drained := make(chan error)
	go func() {
		drained <- s.imap.Drain(t.Context(), imapserver.DrainOptions{Group: 2, Every: time.Millisecond}, func(int) {})
	}()
	idle.client.hear("* BYE [UNAVAILABLE]")
	busy.client.say("b NOOP")
	busy.backend.hear("b NOOP")
	busy.backend.say("ab)", "a OK done", "b OK done")
	busy.client.hear("ab)", "a OK", "b OK", "* BYE [UNAVAILABLE]")
	busy.backend.hearEnd()
	idle.client.Close()
	busy.client.Close()
	s.must(<-drained)
}

// TestRelayModeWriteOutlastsClient: the session counts until the backend has answered.
func TestRelayModeWriteOutlastsClient(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	session := s.selecting("INBOX")
	session.pass("a MOVE 1:* Archive")
	session.client.Close()
	for range 1000 {
		session.backend.say("* OK still working")
	}
	session.backend.say("a NO [OVERQUOTA] the last answer")
	testwait.Until(t, "the node has read the answer", func() bool { return s.lines.has("the last answer") })
	testwait.Until(t, "the session has ended", func() bool { return len(s.imap.Connections(imapserver.Selection{}, 0, 9)) == 0 })
}

func TestKickDuringLogin(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	name, err := s.names.Normalize("ada")
	s.must(err)
	client := s.connect()
	client.say("l LOGIN ada secret")
	backend, tag := s.acceptLogin()
	s.kick(imapserver.Selection{User: name})
	backend.say(tag + " OK [CAPABILITY IMAP4rev1] Logged in")
	client.hear("l NO [UNAVAILABLE]")
	s.logIn(client)
}

func TestKickCoversAllDomains(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	s.selecting("INBOX")
	for want, stripDomain := range []bool{false, true} {
		c := *s.config.Load()
		c.Upstreams = slices.Clone(c.Upstreams)
		c.Upstreams[0].StripDomain = stripDomain
		s.config.Store(&c)
		others := s.kick(imapserver.Selection{User: "bob@example.net"})
		if got := s.kick(imapserver.Selection{User: "ada@example.net"}); got != want || others > 0 {
			t.Errorf("strip_domain = %t: ended %d and %d of others, want %d", stripDomain, got, others, want)
		}
	}
}

// TestRelayModeKick: a session ends although its backend stalls within a response.
func TestRelayModeKick(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	session := s.selecting("Entw&APw-rfe")
	session.pass(`a ID ("name" "Mailer")`, "a OK done")
	session.pass("b FROB secret", "b BAD unknown: secret")
	session.pass("c FETCH 1 BODY[]", "* 1 FETCH (BODY[] {400}")
	if who := s.imap.Connections(imapserver.Selection{}, 0, 9); len(who) != 1 || who[0].Mailbox != "Entwürfe" || who[0].Client != "Mailer" {
		t.Errorf("got %+v, want Mailer in Entwürfe", who)
	}
	if got := fmt.Sprint(s.imap.RefusalsOf("ada@example.org")); !strings.Contains(got, "FROB") || strings.Contains(got, "secret") {
		t.Errorf("got the refusals %s, want FROB without the password", got)
	}
	state := s.clients.UserState("ada@example.org")
	if state.Server == "" || len(state.Mailboxes) != 1 || state.Mailboxes[0].Late() {
		t.Errorf("got the report %+v, want the backend and a mailbox that is not late", state)
	}
	s.imap.Disconnect(imapserver.Selection{})
	session.client.hearEnd()
	session.backend.hearEnd()
}

func TestRelayModeTrace(t *testing.T) {
	t.Parallel()
	s := runRelaySite(t, false, "")
	session := s.selecting("INBOX")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	lines := make(chan tracing.Line, 100)
	spec := tracing.Spec{Names: []string{"ada@example.org"}, Duration: testTimeout}
	go tracer{s.clusterStage}.Trace(ctx, spec, func(l tracing.Line) { lines <- l })
	<-lines // it has started

	session.client.say("a SETMETADATA x (/private/devicetoken hush)", "b NOOP")
	session.backend.hear("a SETMETADATA", "b NOOP")
	session.backend.say("a BAD not hush", "b OK done")
	session.client.hear("a BAD", "b OK")
	session.pass("i IDLE", "+ idling")
	s.hint("ada")
	session.refresh("* 1 EXISTS")
	var shown string
	for !strings.Contains(shown, "EXISTS") {
		select {
		case l := <-lines:
			shown += l.Text + "\n"
		case <-time.After(testTimeout):
			t.Fatalf("the trace ends after\n%s", shown)
		}
	}
	want := "a SETMETADATA [hidden]\nb NOOP\na BAD [hidden]\nb OK done\ni IDLE\n+ idling\nhint: the backend gets DONE, NOOP and IDLE\n* 1 EXISTS\n"
	if !strings.HasSuffix(shown, want) {
		t.Errorf("got\n%swant\n%s", shown, want)
	}
}
