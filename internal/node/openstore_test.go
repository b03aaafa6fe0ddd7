package node

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// TestAwait: await waits until an outage ends, but not longer than allowed. It returns other errors
// immediately.
func TestAwait(t *testing.T) {
	down := &mailbox.Error{Kind: mailbox.Unavailable, Op: "open store", Err: errors.New("connection refused")}
	refused := &mailbox.Error{Kind: mailbox.Unavailable, Op: "open store", Err: &pgconn.PgError{Severity: "FATAL", Code: "28P01"}}
	for name, c := range map[string]struct {
		outage   time.Duration
		err      error // returned during the outage
		stop     time.Duration
		took     [2]time.Duration
		succeeds bool
	}{
		"it is there":    {succeeds: true},
		"it comes":       {outage: time.Minute, err: down, took: [2]time.Duration{time.Minute, time.Minute + longestAwait}, succeeds: true},
		"it never comes": {outage: time.Hour, err: down, took: [2]time.Duration{5 * time.Minute, 5 * time.Minute}},
		"wrong password": {outage: time.Minute, err: refused},
		"another fault":  {outage: time.Minute, err: errors.New("unknown shard")},
		"SIGTERM":        {outage: time.Hour, err: down, stop: 7 * time.Second, took: [2]time.Duration{7 * time.Second, 7 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.stop > 0 {
					time.AfterFunc(c.stop, cancel)
				}
				begun := time.Now()
				v, err := await(ctx, zerolog.Nop(), 5*time.Minute, func() (string, error) {
					if time.Since(begun) < c.outage {
						return "", c.err
					}
					return "store", nil
				})
				if (v == "store") != c.succeeds || (err == nil) != c.succeeds || !c.succeeds && err != c.err {
					t.Errorf("%q, %v", v, err)
				}
				if took := time.Since(begun); took < c.took[0] || took > c.took[1] {
					t.Errorf("it took %s, want %v", took, c.took)
				}
			})
		})
	}
}

func TestAwaitClearsStatus(t *testing.T) {
	s := newTestSite(t)
	t.Setenv("NOTIFY_SOCKET", s.path("notify"))
	systemd, err := net.ListenPacket("unixgram", s.path("notify"))
	s.must(err)
	defer systemd.Close()

	attempts := 0
	_, err = await(t.Context(), zerolog.Nop(), testTimeout, func() (string, error) {
		attempts++
		if attempts == 1 {
			return "", &mailbox.Error{Kind: mailbox.Unavailable, Op: "open store"}
		}
		return "store", nil
	})
	s.must(err)

	s.must(systemd.SetDeadline(time.Now().Add(testTimeout)))
	var states []string
	for range 2 {
		state := make([]byte, 200)
		n, _, err := systemd.ReadFrom(state)
		s.must(err)
		states = append(states, string(state[:n]))
	}
	if !strings.HasPrefix(states[0], "STATUS=Waiting") || states[1] != "STATUS=" {
		t.Errorf("systemd got %q, want the wait and then an empty status", states)
	}
}
