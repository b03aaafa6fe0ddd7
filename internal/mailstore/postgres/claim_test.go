package postgres

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/records"
)

// A claim does not wait for the disk, but later transactions on the same connection must.
func TestClaimKeepsDurability(t *testing.T) {
	s := open(t, Options{Connections: 1})
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 100))
	if first, err := s.ClaimRecent(t.Context(), inbox, 2); first != 1 || err != nil {
		t.Fatal(first, err)
	}
	setting := ""
	if err := s.read(t.Context(), "read setting", []stmt{{SQL: `SELECT current_setting('synchronous_commit')`,
		Scan: records.Into(&setting)}}); err != nil {
		t.Fatal(err)
	}
	if setting != "on" {
		t.Errorf("synchronous_commit is %s after a claim", setting)
	}
}
