package passthrough

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func TestTrace(t *testing.T) {
	hub := tracingtest.NewHub()
	f := newFake(t, "+OK\n", map[string]string{
		"CAPA": "+OK\nSASL PLAIN\n.\n", "AUTH": "+OK in\n", "RETR": "+OK\nSubject: private\n.\n",
	})
	_, dial := start(t, POP3, f, func(o *Options) { o.Trace = hub })
	spec := tracing.Spec{Names: []string{"ada"}}
	early := tracingtest.Start(t, hub, spec)
	d := dial()
	d.upTo("+OK")
	d.say("USER ada\nPASS guess", "+OK\n-ERR [AUTH] Wrong user name or password")
	d.say("USER ada\nPASS secret", "+OK\n+OK in")
	tracingtest.Shows(t, early.Text(), `client > PASS [hidden]
		client < -ERR [AUTH]
		server > AUTH PLAIN
		client * logged in as ada
		client < +OK in`)
	tracingtest.Hides(t, early.Stop(), "guess", "secret", encode([]byte("\x00ada\x00secret")))

	d.say("RETR 1", "+OK\nSubject: private\n.") // without a trace
	late := tracingtest.Start(t, hub, spec)
	// A command stays hidden if it arrives while the proxy is still writing the last answer.
	testwait.Until(t, "the trace shows a command", func() bool {
		d.say("RETR 2", "+OK\nSubject: private\n.")
		return strings.Contains(late.Text(), "client > RETR 2")
	})
	tracingtest.Shows(t, late.Text(), "client > RETR 2\nserver > RETR 2\nserver < [18 bytes]\nclient < [18 bytes]")
	tracingtest.Hides(t, late.Stop(), "private")
}
