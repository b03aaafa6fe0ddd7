package imapclient_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
)

var traceOfAda = tracing.Spec{Names: []string{"ada"}, Account: tracing.Account{Upstream: "main", Name: "ada"}, Content: true}

func TestTrace(t *testing.T) {
	d := starling(t)
	d.Trace, d.Upstream = tracingtest.NewHub(), "main"
	trace := tracingtest.Start(t, d.Trace, traceOfAda)
	login(t, d) // not for the account
	if text := trace.Text(); text != "" {
		t.Errorf("another connection is traced: %s", text)
	}
	c, err := d.Dial(imapclient.ForAccount(t.Context(), "ada"))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Login(t.Context(), imapclient.PasswordLogin("ada", "mot-de-passé")); err == nil {
		t.Error("a wrong password works")
	}
	if err := c.Login(t.Context(), imapclient.SASLPlain("", "ada", "secret")); err != nil {
		t.Error(err)
	}
	c.Close()
	tracingtest.Shows(t, trace.Text(), "server * imap connection to 127.0.0.1\nserver < * OK\nserver * closed")
	for _, want := range []string{"STARTTLS", "LOGIN [hidden]", " NO [", "AUTHENTICATE PLAIN [hidden]"} {
		if text := trace.Text(); !strings.Contains(text, want) {
			t.Errorf("the trace lacks %s:\n%s", want, text)
		}
	}
	tracingtest.Hides(t, trace.Stop(), "mot-de", "AGFkYQ")
}

func TestTraceOfUnreachableServer(t *testing.T) {
	d := dialer("127.0.0.1:143", imapclient.Plain)
	d.Trace, d.Upstream = tracingtest.NewHub(), "main"
	d.Connect = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no route") }
	trace := tracingtest.Start(t, d.Trace, traceOfAda)
	_, err := d.Dial(imapclient.ForAccount(t.Context(), "ada"))
	if err == nil {
		t.Fatal("connected")
	}
	tracingtest.Shows(t, trace.Stop(), "server * imap connection to 127.0.0.1:143\nserver * closed: "+err.Error())
}
