package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/mailbox"
)

// These are the SQLSTATEs that the store handles specially (PostgreSQL, appendix A).
const (
	stateStale         = "STAR1" // from the SQL function starling_must: an assumption of the transaction is no longer true
	stateFormat        = "STAR2" // from the SQL function starling_frames: the database has returned to format 1
	stateSerialization = "40001"
	stateDeadlock      = "40P01"
	stateReadOnly      = "25006"
	stateCheck         = "23514"
	stateLocked        = "55P03"
	stateDiskFull      = "53100"
	stateBadEncoding   = "22021"
	stateShutdown      = "57P01" // the server has ended the connection: it shuts down, or an administrator has asked for it
	stateNotAccepting  = "55000" // if it ends the connection: the database has ALLOW_CONNECTIONS false
	stateFuture        = "22023" // of pg_xact_status: no such transaction yet
)

// stateOf returns the SQLSTATE of an error that the server sent, or "".
func stateOf(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}

// forbidden reports whether the server refuses a function, either to this role or, as managed
// services do, to all roles.
func forbidden(err error) bool {
	switch stateOf(err) {
	case "0A000", // not supported
		"42501", // no permission
		"42883", // no such function
		"55000": // Aurora: only with wal_level = logical
		return true
	}
	return false
}

// transient reports whether the same transaction may succeed if it is repeated immediately. Errors
// that already have a Kind do not count, because the outcome may be unknown.
func transient(err error) bool {
	s := stateOf(err)
	return !has[*mailbox.Error](err) && (s == stateSerialization || s == stateDeadlock)
}

// has reports whether err is or wraps an error of the type E.
func has[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// A connError is a failure of the connection. It is unknown what the server has done since its last
// answer.
type connError struct{ err error }

func (e *connError) Error() string { return e.err.Error() }
func (e *connError) Unwrap() error { return e.err }

// severed reports whether err means that the connection is lost. Errors that already have a Kind do
// not count.
func severed(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return !has[*mailbox.Error](err) && (has[*connError](err) || ok && isFatal(pg))
}

// isFatal reports whether the server closes the connection after this error. PostgreSQL translates
// the field Severity. PgBouncer does not, and sends only that field.
func isFatal(pg *pgconn.PgError) bool {
	severity := cmp.Or(pg.SeverityUnlocalized, pg.Severity)
	return severity == "FATAL" || severity == "PANIC"
}

// unanswered reports whether the connection was lost after the statements were sent.
func unanswered(err error) bool { return severed(err) && !has[unsent](err) }

// failure wraps an error in a mailbox.Error of the right kind.
func failure(op string, err error) error {
	state := stateOf(err)
	switch {
	case err == nil || has[*mailbox.Error](err):
		return err
	case state == stateDiskFull:
		return mailbox.NoSpace(op, err)
	case state == stateNotAccepting && severed(err):
		return unavailable(op, err)
	case has[*pgconn.PgError](err):
		return &mailbox.Error{Kind: kindOf(state), Op: op, Err: err}
	case severed(err) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
		return unavailable(op, err)
	}
	return &mailbox.Error{Kind: mailbox.Other, Op: op, Err: err}
}

func kindOf(state string) mailbox.Kind {
	switch state {
	case stateReadOnly, stateSerialization, stateDeadlock, stateStale, stateFormat,
		"25P03",     // idle in transaction too long
		stateLocked, // lock timeout
		"57014",     // statement timeout
		"58030":     // input/output error
		return mailbox.Unavailable
	case stateBadEncoding, "22P05":
		return mailbox.Cannot
	case "XX001", "XX002":
		return mailbox.Corrupt
	}
	switch state[:min(2, len(state))] {
	case "08", // connection exceptions
		"28", // login refused
		"3D", // no such database
		"53", // out of resources
		"57": // shutting down, starting up
		return mailbox.Unavailable
	}
	return mailbox.Other
}

func unavailable(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
}

func unknown(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Unknown, Op: op, Err: err}
}

func corrupt(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
}

func refuse(kind mailbox.Kind, op, text string) error {
	return &mailbox.Error{Kind: kind, Op: op, Text: text}
}

// bouncerRefusals are PgBouncer's texts for a wrong user or password.
var bouncerRefusals = []string{"password authentication failed", "SASL authentication failed", "certificate authentication failed",
	`"trust" authentication failed`, "PAM authentication failed"}

// Refused reports whether Open has failed because the server, or a proxy in front of it, refuses
// this node. Unlike an outage, this does not end by itself.
func Refused(err error) bool {
	switch stateOf(err) {
	case "08P01":
		// PgBouncer uses this state for everything. Its own texts are never translated. Those that it
		// passes on from PostgreSQL may be, so they count as outages.
		pg, _ := errors.AsType[*pgconn.PgError](err)
		return slices.Contains(bouncerRefusals, pg.Message) || strings.HasPrefix(pg.Message, "no such database")
	case "28P01", // wrong password
		"28000", // no such user, or not allowed from this address
		"3D000", // no such database
		"42501": // no permission
		return true
	}
	return has[*tls.CertificateVerificationError](err)
}
