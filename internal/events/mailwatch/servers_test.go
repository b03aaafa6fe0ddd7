package mailwatch

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/upstreamtest"
)

// TestRealServers: a late first poll, a later mailbox, a move and a rename, on servers with and
// without WITHIN and SAVEDATE. Those with WITHIN have a wrong clock.
func TestRealServers(t *testing.T) {
	for name, start := range map[string]func(*testing.T) string{
		"dovecot": func(t *testing.T) string { return upstreamtest.Dovecot(t, dovecot.Config{}).IMAP },
		"cyrus":   func(t *testing.T) string { return upstreamtest.Cyrus(t).IMAP },
		"courier": func(t *testing.T) string { return upstreamtest.Courier(t).IMAP },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabAt(t, start(t))
			if l.client.Caps().Has(imap.CapWithin) {
				l.shiftClock(90 * time.Minute)
			}
			l.add("INBOX", 1, 72*time.Hour)
			l.add("INBOX", 1, 62*time.Minute)
			l.add("INBOX", 1, time.Minute)
			w := l.node("*")
			l.poll(w)
			l.want("3", started)

			inbox, err := l.client.List("", "INBOX", nil).Collect()
			l.must(err)
			later := "INBOX" + string(inbox[0].Delim) + "Later"
			l.create(later)
			l.add(later, 1, 0)
			l.poll(w)
			l.open("INBOX")
			_, err = l.client.Copy(imap.UIDSetNum(1), later).Wait()
			l.must(err)
			l.poll(w)
			l.wantArrivals("INBOX/Later true", "INBOX/Later false")

			l.must(l.client.Rename(later, later+"2", nil).Wait())
			l.add(later+"2", 1, 0)
			l.poll(w)
			l.want("5")
		})
	}
}

// TestUntouchedMailboxOnCourier: the UIDVALIDITY of a mailbox that no client has selected lasts.
func TestUntouchedMailboxOnCourier(t *testing.T) {
	t.Parallel()
	server := upstreamtest.Courier(t)
	l := newLabAt(t, server.IMAP)
	// Only one message: without its UID file, Courier may number two in either order.
	l.add("INBOX", 1, time.Minute)
	uidFile := filepath.Join(server.Mail("ada"), "courierimapuiddb")
	l.must(os.Remove(uidFile))
	l.poll(l.node("INBOX"))
	l.want("1", started)
	_, err := os.Stat(uidFile)
	l.must(err)
}
