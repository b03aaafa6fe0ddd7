package proxy

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

func TestMasterProbeError(t *testing.T) {
	no := func(code imap.ResponseCode) error {
		return &imapclient.StatusError{Command: "AUTHENTICATE", Type: imap.StatusResponseTypeNo, Code: code}
	}
	for name, c := range map[string]struct {
		answer            error
		admits, unchecked bool
		life              time.Duration
	}{
		"Dovecot checks the user":   {no(imap.ResponseCodeAuthorizationFailed), true, false, 10 * time.Minute},
		"any user is accepted":      {nil, false, true, 150 * time.Second},
		"only the userdb misses it": {sessionError{no(imap.ResponseCodeUnavailable)}, false, true, 150 * time.Second},
		"another server":            {no(imap.ResponseCodeAuthenticationFailed), false, true, 150 * time.Second},
		"an outage":                 {no(imap.ResponseCodeUnavailable), false, false, 5 * time.Second},
		"no answer":                 {io.EOF, false, false, 5 * time.Second},
	} {
		err := MasterProbeError(c.answer)
		if (err == nil) != c.admits || errors.Is(err, ErrMasterUnchecked) != c.unchecked {
			t.Errorf("%s: %v", name, err)
		}
		young := masterProbeResult{err: err, at: time.Now().Add(-c.life / 2)}
		old := masterProbeResult{err: err, at: time.Now().Add(-c.life)}
		if !young.isValid() || old.isValid() {
			t.Errorf("%s: the result does not last %v", name, c.life)
		}
	}
}
