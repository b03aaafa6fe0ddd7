//go:build unix

package e2e

import (
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// An LMTPClient delivers messages to the test's user, one after the other.
type LMTPClient struct{ *rawclient.LMTP }

// DialLMTP connects to an LMTP listener.
func DialLMTP(addr string) (*LMTPClient, error) {
	c, err := rawclient.DialLMTP(addr)
	if err != nil {
		return nil, err
	}
	return &LMTPClient{c}, nil
}

// Deliver delivers one message. It returns an error unless the server accepts it.
func (l *LMTPClient) Deliver(text string) error { return l.DeliverTo(User, text) }

// DeliverTo is deliver for any recipient.
func (l *LMTPClient) DeliverTo(user, text string) error {
	return l.Send(text, user)
}

// DeliverAt delivers a message by LMTP.
func DeliverAt(t *testing.T, addr, to, text string) {
	t.Helper()
	Must(t, rawclient.Deliver(addr, text, to))
}
