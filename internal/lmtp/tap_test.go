package lmtp

import (
	"testing"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
)

// TestTraceOfRecipient: of the mails on an open connection, a trace shows only those for its user.
func TestTraceOfRecipient(t *testing.T) {
	hub := tracingtest.NewHub()
	s := newTestServer(t, func(o *Options) { o.Trace = hub })
	d := s.talk(t)
	d.send("LHLO x\r\n")
	d.expect("250 ")
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice@example.org"}})
	for _, to := range []string{"bob", "alice+news", "bob", "Alice"} {
		d.send("MAIL FROM:<for-%s@example.com>\r\nRCPT TO:<%[1]s@example.org>\r\nDATA\r\n", to)
		d.expect("250 ")
		d.expect("250 ")
		d.expect("354 ")
		d.send("Subject: private\r\n\r\n.\r\n")
		d.expect("250 ")
		d.send("NOOP\r\n") // its reply shows that the transaction has ended
		d.expect("250 ")
	}
	tracingtest.Shows(t, trace.Text(), `client > MAIL FROM:<for-alice+news@example.com>
		client > DATA
		client < 354
		client > [20 bytes]
		client < 250
		client > MAIL FROM:<for-Alice@example.com>
		client > [20 bytes]`)
	tracingtest.Hides(t, trace.Stop(), "bob", "private")
}

func TestTraceOfPipelinedMails(t *testing.T) {
	hub := tracingtest.NewHub()
	s := newTestServer(t, func(o *Options) { o.Trace = hub })
	d := s.talk(t)
	trace := tracingtest.Start(t, hub, tracing.Spec{Names: []string{"alice@example.org"}, Content: true})
	d.send("LHLO x\r\n")
	d.expect("250 ")
	const mail = "MAIL FROM:<>\r\nRCPT TO:<%s@example.org>\r\nBDAT 17 LAST\r\nSubject: %4s\r\n\r\n"
	d.send(mail+mail, "alice", "hers", "bob", "his")
	for range 6 {
		d.expect("250 ")
	}
	tracingtest.Shows(t, trace.Text(), "client > Subject: hers")
	tracingtest.Hides(t, trace.Stop(), "bob", " his\n")
}
