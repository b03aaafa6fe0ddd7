package lmtp

import "testing"

// TestReplyAfterDelivery: the MTA logs this text, so it must not say that the message is queued.
func TestReplyAfterDelivery(t *testing.T) {
	d := newTestServer(t, nil).talk(t)
	d.begin("alice@example.org")
	d.send("DATA\r\n")
	d.expect("354 ")
	d.send("Subject: a\r\n\r\nb\r\n.\r\n")
	d.expect("250 2.0.0 <alice@example.org> delivered")
}
