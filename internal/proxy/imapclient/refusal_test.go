package imapclient_test

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestWrongLogin checks that short refusals without a code are recognised as wrong passwords.
// Otherwise Starling would not slow down clients that guess passwords.
func TestWrongLogin(t *testing.T) {
	for text, refused := range map[string]bool{
		"Login incorrect": true, "LOGIN incorrect": true, "Invalid login": true,
		"Login incorrect or server busy, try again later": false,
	} {
		e := &imapclient.StatusError{Command: "LOGIN", Type: imap.StatusResponseTypeNo, Text: text}
		if imapclient.LoginRefused(e) != refused {
			t.Errorf("%q: refused is %v", text, !refused)
		}
	}
}
