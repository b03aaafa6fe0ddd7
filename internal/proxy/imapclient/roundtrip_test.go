package imapclient_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestRoundTripNeedsCommands: a call without commands takes no time, but the server is no nearer.
func TestRoundTripNeedsCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := play(t, "* PREAUTH [CAPABILITY IMAP4rev1] ready\n", step{"NOOP", "$ OK\n"}, step{"NOOP", "$ OK\n"}, step{"NOOP", "$ OK\n"})
		c, err := s.dialer().Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, call := range []struct {
			commands    []imapclient.Command
			delay, want time.Duration
		}{
			{nil, 0, 0},
			{[]imapclient.Command{&imapclient.Noop{}}, 40 * time.Millisecond, 40 * time.Millisecond},
			{nil, 0, 40 * time.Millisecond},
			{[]imapclient.Command{&imapclient.Noop{}}, 90 * time.Millisecond, 40 * time.Millisecond},
			{[]imapclient.Command{&imapclient.Noop{}}, 30 * time.Millisecond, 30 * time.Millisecond},
		} {
			s.nc.Tap = func(b []byte) {
				command := string(b)
				time.AfterFunc(call.delay, func() { s.hear([]byte(command)) })
			}
			if err := c.Do(t.Context(), call.commands...); err != nil {
				t.Fatal(err)
			}
			if got := c.RoundTrip(); got != call.want {
				t.Errorf("after %d commands in %v: %v, want %v", len(call.commands), call.delay, got, call.want)
			}
			synctest.Wait() // the script has finished with this command
		}
	})
}
