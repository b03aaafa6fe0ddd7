package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// oldServerFor returns a backend for the users who match a pattern.
func oldServerFor(pattern string) string {
	return "upstream = [{ name = 'old', address = '127.0.0.1:1', lmtp = ':1', tls = 'none', users = ['" + pattern + "'] }]"
}

func (s *testSite) deliverTo(address string) error {
	return s.lmtp.Deliver(s.t.Context(), address, "", strings.NewReader("Subject: hi\r\n\r\n"))
}

// TestMailOfRemovedMigrant: only an account that is gone for good, and has no route to a backend, is unknown.
func TestMailOfRemovedMigrant(t *testing.T) {
	t.Parallel()
	s := runSite(t, oldServerFor("*"))
	for _, name := range []string{"gone@example.org", "restorable@example.org", "routed@example.org"} {
		s.addMigrant(name)
		_, err := s.migrations.Override(t.Context(), name, placement.LocalName)
		s.must(err)
		administer(s, admin.RemoveUser{User: name})
	}
	administer(s, admin.DeleteRemoved{User: "gone"})
	administer(s, admin.DeleteRemoved{User: "routed"})
	s.stop()
	s.start(s.configure(oldServerFor("routed@example.org")), Options{})
	s.must(s.gate.Known(t.Context()))
	// The store has no note about this user, as after a restore.
	_, err := s.director.Place(t.Context(), placement.Record{User: "lost@example.org", Place: placement.Local, Switch: "1"})
	s.must(err)

	if err := s.deliverTo("gone@example.org"); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("without a catch-all: got %v, want an unknown user", err)
	}
	s.addMigrant("bob", "*@example.org")
	for name, deferred := range map[string]bool{"gone": false, "restorable": true, "routed": true, "lost": true} {
		for _, address := range []string{name + "@example.org", name + "+tag@example.org"} {
			err := s.deliverTo(address)
			if deferred && mailbox.KindOf(err) != mailbox.Unavailable || !deferred && err != nil {
				t.Errorf("%s: got %v, want deferred = %t", address, err, deferred)
			}
		}
		if effect := administer(s, admin.ExplainMigration{User: name}); (effect.Deferral != "") != deferred {
			t.Errorf("%s: got %+v, want deferred = %t", name, effect, deferred)
		}
	}
}

func TestRecordOfRemovedBackend(t *testing.T) {
	t.Parallel()
	s := runSite(t, oldServerFor("*"))
	s.addMigrant(migrant, "alias")
	for user, place := range map[string]placement.Place{migrant: "old", "arrived@example.org": placement.Local} {
		_, err := s.director.Place(t.Context(), placement.Record{User: user, Place: place})
		s.must(err)
	}
	if effect := administer(s, admin.ExplainMigration{User: "alias"}); effect != (migrationplan.Effect{User: migrant, Backend: "old"}) {
		t.Errorf("got %+v, want the user at old", effect)
	}
	s.stop()

	s.start(s.configure(""), Options{})
	got := s.problems()
	if len(got) != 1 || got[0].Kind != status.MigrationConflict || !slices.Equal(got[0].Users, []string{migrant}) {
		t.Errorf("got %+v, want a conflict of %s", got, migrant)
	}
}
