package postgres

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

// TestDamagedStructure: a message whose structure is damaged has no envelope, and does not hide the
// other messages of its page.
func TestDamagedStructure(t *testing.T) {
	s := open(t, Options{})
	_, inbox := addAccount(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 300))
	}
	exec(t, s.o.URL, `UPDATE bodies SET structure = '\x00' WHERE body = (SELECT body FROM messages WHERE uid = 2)`)
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 3}}, mailstore.FieldEnvelope, 100, &p); err != nil || len(p.Rows) != 3 {
		t.Fatalf("%d messages, %v", len(p.Rows), err)
	}
	for _, r := range p.Rows {
		if damaged := r.UID == 2; damaged != (len(r.Envelope) == 0) {
			t.Errorf("message %d has the envelope %q; only the damaged message 2 must have none", r.UID, r.Envelope)
		}
	}
}
