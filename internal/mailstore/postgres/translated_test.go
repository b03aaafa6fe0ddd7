package postgres

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

func TestTranslatedSeverity(t *testing.T) {
	config, err := pgxpool.ParseConfig("host=127.0.0.1 port=1")
	if err != nil {
		t.Fatal(err)
	}
	new(Store).configure(config)
	for _, c := range []struct {
		translated, english string
		fatal               bool
	}{
		{"FATAL", "FATAL", true},
		{"FATALT", "FATAL", true},
		{"ВАЖНО", "FATAL", true},
		{"PANIK", "PANIC", true},
		{"FATAL", "", true}, // PgBouncer
		{"FEL", "ERROR", false},
		{"ERROR", "", false},
	} {
		pg := &pgconn.PgError{Severity: c.translated, SeverityUnlocalized: c.english, Code: stateShutdown}
		keepsOpen := config.ConnConfig.OnPgError(nil, pg)
		if severed(pg) != c.fatal || keepsOpen == c.fatal {
			t.Errorf("%+v: severed is %t, and the connection stays open: %t", c, severed(pg), keepsOpen)
		}
	}
}

// The language of PostgreSQL does not decide whether a node behind PgBouncer waits at its start.
func TestRefusedByBouncer(t *testing.T) {
	for text, want := range map[string]bool{
		"SASL authentication failed":         true,
		"no such database: mail":             true,
		"pgbouncer cannot connect to server": false,
		`database "mail" does not exist`:     false,
		`Datenbank »mail« existiert nicht`:   false,
	} {
		if got := Refused(&pgconn.PgError{Code: "08P01", Message: text}); got != want {
			t.Errorf("%s: got %t", text, got)
		}
	}
}
