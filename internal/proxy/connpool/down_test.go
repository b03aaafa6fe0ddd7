package connpool

import (
	"context"
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestDown checks that a server does not count as down because a client was impatient or had a
// wrong password.
func TestDown(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	refused := errors.New("connection refused")
	for what, c := range map[string]struct {
		ctx     context.Context
		greeted bool
		err     error
		want    bool
	}{
		"well":         {t.Context(), false, nil, false},
		"refused":      {t.Context(), false, refused, true},
		"out of files": {t.Context(), false, &imapclient.NetworkError{Op: "dial", Err: syscall.EMFILE}, false},
		"given up":     {ended, false, refused, false},
		"out of time":  {expiredContext{t.Context()}, false, refused, false},
		"password":     {t.Context(), false, &imapclient.StatusError{Command: "LOGIN", Code: imap.ResponseCodeAuthenticationFailed}, false},
		"out of order": {t.Context(), false, &imapclient.StatusError{Command: "LOGIN", Code: imap.ResponseCodeUnavailable}, false},
		"no server":    {t.Context(), false, &imapclient.ProtocolError{Msg: "first response is not a greeting"}, true},
		"odd answer":   {t.Context(), true, &imapclient.ProtocolError{Msg: "number is too large"}, false},
		"one user":     {t.Context(), true, &imapclient.ByeError{Text: "mailbox is locked"}, false},
		"unknown user": {t.Context(), true, &imapclient.NetworkError{Op: "read", Err: io.ErrUnexpectedEOF}, false},
		"no greeting":  {t.Context(), false, &imapclient.NetworkError{Op: "read", Err: io.ErrUnexpectedEOF}, true},
		"hung up":      {t.Context(), true, &imapclient.NetworkError{Op: "read", Err: refused}, true},
	} {
		if got := serverDown(c.ctx, c.greeted, c.err); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}

// An expiredContext has passed its deadline, but has not ended yet.
type expiredContext struct{ context.Context }

func (expiredContext) Deadline() (time.Time, bool) { return time.Now(), true }
