package imapserver

import (
	"slices"
	"testing"
)

// TestWritesAreConfirmed: the table trusts no command of a guest that changes data. APPEND is confirmed
// by the store instead, as TestRevocations shows.
func TestWritesAreConfirmed(t *testing.T) {
	trustedForOwners := []string{"STORE", "UID STORE"}
	for name, spec := range commands {
		if spec.trusted == nil || !changesData(name) || name == "APPEND" {
			continue
		}
		if spec.trusted(&conn{session: &session{guest: true}}) {
			t.Errorf("%s of a guest is not confirmed", name)
		}
		if spec.trusted(&conn{session: &session{}}) != slices.Contains(trustedForOwners, name) {
			t.Errorf("%s of an owner: only STORE is trusted", name)
		}
	}
}
