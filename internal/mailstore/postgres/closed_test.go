package postgres

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/mailbox"
)

// TestClosedDatabaseIsUnavailable: a database that accepts no connections, as during a restore, is
// an outage. The same SQLSTATE from a statement is not.
func TestClosedDatabaseIsUnavailable(t *testing.T) {
	for severity, want := range map[string]mailbox.Kind{"FATAL": mailbox.Unavailable, "ERROR": mailbox.Other} {
		err := failure("find user", &pgconn.PgError{Severity: severity, Code: "55000"})
		if got := mailbox.KindOf(err); got != want {
			t.Errorf("%s: kind %v, want %v", severity, got, want)
		}
	}
}
