package lmtp

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/smtpclient"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestEachAnswerIsCounted: the counters say what the client was told, whether at RCPT or after DATA.
func TestEachAnswerIsCounted(t *testing.T) {
	s := newTestServer(t, nil)
	d := s.talk(t)
	d.begin("alice@example.org")
	const text = "Subject: x\r\n\r\n"
	d.send("RCPT TO:<nobody@example.org>\r\nRCPT TO:<full@example.org>\r\nRCPT TO:<big@example.org>\r\nDATA\r\n%s.\r\n", text)
	for _, reply := range []string{"550 ", "250 ", "250 ", "354 ", "250 ", "452 ", "552 "} {
		d.expect(reply)
	}
	want := Stats{Connections: 1, Messages: 1, Bytes: uint64(len(text)), Delivered: 1, Deferred: 1, Refused: 2}
	if got := s.Stats(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestFailuresAfterDataAreReported: a store that accepts all recipients and then stores nothing is an outage.
func TestFailuresAfterDataAreReported(t *testing.T) {
	s := newTestServer(t, nil)
	c := s.client(t)
	for range 3 {
		send(t, c, "", testMail, "down@example.org", "unsure@example.org", "other@example.org")
	}
	for _, symptom := range s.frontend.Stages().Symptoms() {
		if symptom.Stage == clientstage.Delivery {
			return
		}
	}
	t.Errorf("symptoms: %+v", s.frontend.Stages().Symptoms())
}

// TestUnknownRecipientIsNotFull: the quota of nobody must not turn a bounce into a deferral.
func TestUnknownRecipientIsNotFull(t *testing.T) {
	s := newTestServer(t, func(o *Options) {
		o.Full = func(context.Context, mailbox.AccountID) (bool, error) { return true, nil }
	})
	if got := send(t, s.client(t), "", testMail, "nobody@example.org")["nobody@example.org"]; got != "550 5.1.1" {
		t.Errorf("got %q", got)
	}
}

// TestLongSession: the limit for a command's length applies to each line, not to their sum.
func TestLongSession(t *testing.T) {
	d := newTestServer(t, nil).talk(t)
	command := "NOOP " + strings.Repeat("x", 5000) + "\r\n"
	for range 2 * maxCommandLine / len(command) {
		d.send("%s", command)
		d.expect("250 ")
	}
}

// TestResetEndsRoutes: an abandoned transaction keeps no connection to a backend.
func TestResetEndsRoutes(t *testing.T) {
	far := script(t, nil, nil)
	d := forwardingTo(t, Route{Address: far.address}).talk(t)
	d.begin("alice@example.org")
	d.send("RSET\r\n")
	d.expect("250 ")
	if got := far.received(); !strings.HasSuffix(got, "QUIT\r\n") {
		t.Errorf("the backend got %q", got)
	}
}

// TestRefusalOfBackendIsKept: with the backend's own codes.
func TestRefusalOfBackendIsKept(t *testing.T) {
	far := script(t, nil, map[string]string{"RCPT": "550 5.2.1 Disabled"})
	s := forwardingTo(t, Route{Address: far.address})
	send(t, s.client(t), "", testMail, "alice@example.org")
	got := ""
	for _, e := range s.RefusalsOf("alice@example.org") {
		got += fmt.Sprint(e.Command, " ", e.Status, " ", e.Text)
	}
	if want := "RCPT 550 5.2.1 Disabled"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestDotsAtEachPosition: wherever a buffer ends, only the dot at the beginning of a line is doubled and removed.
func TestDotsAtEachPosition(t *testing.T) {
	const buffer = 4096 // of bufio
	for length := buffer - 3; length <= buffer+1; length++ {
		line := strings.Repeat("x", length)
		for message, wire := range map[string]string{
			line + ".y\r\n":       line + ".y\r\n",
			line + "\r\n.\r\n":    line + "\r\n..\r\n",
			line + "\ry\n.\r\n":   "", // a bare LF is only read
			line + "\ry\n..z\r\n": "",
		} {
			if wire == "" {
				wire = message
			} else {
				var written strings.Builder
				if err := smtpclient.WriteData(&written, strings.NewReader(message)); err != nil || written.String() != wire+".\r\n" {
					t.Errorf("after %d bytes: wrote %q, %v", length, strings.TrimLeft(written.String(), "x"), err)
				}
			}
			got, err := io.ReadAll(dataReader(bufio.NewReader(strings.NewReader(wire + ".\r\n"))))
			if err != nil || string(got) != message {
				t.Errorf("after %d bytes: read %q, %v; want %q", length, strings.TrimLeft(string(got), "x"), err, message[length:])
			}
		}
	}
}

func TestDeferredRefusal(t *testing.T) {
	far := script(t, nil, map[string]string{"RCPT": "550 5.1.1 No such user"})
	s := forwardingTo(t, Route{Address: far.address, DeferRefusal: true})
	if got := send(t, s.client(t), "", testMail, "alice@example.org")["alice@example.org"]; got != "451 4.3.0" {
		t.Errorf("got %q", got)
	}
}

// TestSpoolIsFreed: there is room for one large mail, however many came before.
func TestSpoolIsFreed(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.SpoolSize = 1 })
	text := testMail + strings.Repeat("x", spoolMemory) + "\r\n"
	c := s.client(t)
	for range 2 {
		if got := send(t, c, "", text, "bob@example.org")["bob@example.org"]; got != "" {
			t.Fatal(got)
		}
		if err := c.Noop(); err != nil { // its reply shows that the transaction has ended
			t.Fatal(err)
		}
		if err := s.Deliver(t.Context(), "bob", "", strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
	}
	if got := s.Stats(); got.Messages != 4 || got.Delivered != 4 {
		t.Errorf("got %+v, want 4 deliveries", got)
	}
}

// TestEnvelopeOfLaterMails: addresses without a domain work after any earlier command, and ORCPT is not inherited.
func TestEnvelopeOfLaterMails(t *testing.T) {
	far := script(t, nil, nil)
	d := forwardingTo(t, Route{Address: far.address}).talk(t)
	for _, command := range []string{
		"LHLO x", "NOOP", "MAIL FROM:<>", "RCPT TO:<alice> ORCPT=rfc822;a@x", "NOOP", "RCPT TO:<carol@example.org>",
		"RSET", "MAIL FROM:<root>", "RCPT TO:<alice>",
	} {
		d.send("%s\r\n", command)
		d.expect("250 ")
	}
	if got := far.received(); strings.Count(got, "ORCPT") != 1 || !strings.Contains(got, "MAIL FROM:<root>") {
		t.Errorf("the backend got %q", got)
	}
}

// A copyingStore notes for each message whether it may share its text with the previous one.
type copyingStore struct {
	*fakeStore
	notes *[]string
}

func (s copyingStore) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	note := "alone"
	if c, isCopy := r.(mailstore.RecipientCopy); isCopy {
		note = fmt.Sprint("shares:", c.Previous != nil)
	}
	*s.notes = append(*s.notes, note)
	return s.fakeStore.Receive(ctx, r, limit)
}

// TestRecipientsShareTheText: a store can keep the mail to a list once.
func TestRecipientsShareTheText(t *testing.T) {
	var notes []string
	s := newTestServer(t, func(o *Options) { o.Store = copyingStore{o.Store.(*fakeStore), &notes} })
	c := s.client(t)
	send(t, c, "", testMail, "alice@example.org")
	send(t, c, "", testMail, "alice@example.org", "bob@example.org")
	s.stopped(t)
	if got, want := fmt.Sprint(notes), "[alone shares:false shares:true]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestLimitsHaveDefaults: a program that sets no options must not accept input without bounds.
func TestLimitsHaveDefaults(t *testing.T) {
	o := New(Options{}).o
	if o.SpoolSize < o.MaxMessage || o.MaxRecipients == 0 || o.Grace == 0 {
		t.Errorf("got %+v", o)
	}
}

// TestWhoseFaultItIs: only the state of a mailbox, and the sender's leaving, are no failures of the service.
func TestWhoseFaultItIs(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want clientstage.Outcome
	}{
		{t.Context(), reply(452, 4, 2, 2, "full"), clientstage.Refused},
		{t.Context(), reply(452, 4, 3, 1, "the disk is full"), clientstage.Failed},
		{t.Context(), net.ErrClosed, clientstage.Aborted},
		{ended, failed("append", mailbox.Unknown), clientstage.Aborted},
	} {
		s := &session{srv: New(Options{}), ctx: c.ctx}
		if got := s.receptionResult(c.err).Outcome; got != c.want {
			t.Errorf("%v: got %v, want %v", c.err, got, c.want)
		}
	}
}

// TestLongLinesInEnvelope: a line may be longer than the buffer, and its rest is no command.
func TestLongLinesInEnvelope(t *testing.T) {
	const buffer = 4096 // of bufio
	far := script(t, nil, nil)
	s := forwardingTo(t, Route{Address: far.address})
	d := s.talk(t)
	d.say("LHLO x", "250 ")
	d.say("NOOP "+strings.Repeat("x", buffer-len("NOOP "))+"LHLO x"+viaWord+s.id+",", "250 ")
	d.say("MAIL FROM:<>", "250 ")
	d.say("RCPT TO:<alice@example.org>"+strings.Repeat(" ", buffer), "250 ")
}
