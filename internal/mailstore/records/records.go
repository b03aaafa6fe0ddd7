// Package records keeps users, their rights, annotations and names, and other data that change
// seldom. It does so once for all SQL databases. Messages are left to the stores (package
// internal/mailstore/sqlite, internal/mailstore/postgres), because there the databases differ.
//
// All statements are PostgreSQL's, in a form that SQLite understands too, except for row locks: the
// embedded store leaves out " FOR UPDATE", because it has only one writer. So these words must not
// begin a line. Times are time.Time, and an ID is a []byte argument.
//
// So a statement has no arrays, no now(), and CAST instead of "::". The few statements that differ
// are values in Options. internal/mailstore/storetest runs all of them on both databases.
package records

import (
	"context"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Row is the current row of a result. Columns must not be NULL, except those read into a []byte.
type Row interface {
	Scan(dest ...any) error
}

// A Statement reads rows. Scan is called for each of them, and must not run another statement.
type Statement struct {
	SQL  string
	Args []any
	Scan func(Row) error
}

// A Database runs the transactions of a store.
type Database interface {
	// Read runs statements in one snapshot, and in one round trip.
	Read(ctx context.Context, op string, list ...Statement) error
	// Write calls run in a transaction, and commits it if there is no error. It may call run again.
	// If ctx ends, run may still be running when Write returns an error. Writes of the same account
	// wait for each other. A zero account means that others need not wait.
	Write(ctx context.Context, op string, account mailbox.AccountID, run func(Tx) error) error
}

// A Tx is a transaction. Locks are taken in this order: users, mailboxes by ID, then the account.
type Tx interface {
	// Now returns the time at which the transaction began.
	Now() time.Time
	// Exec runs a statement before the next Rows, or before the commit. If the statement fails, the
	// transaction fails.
	Exec(sql string, args ...any)
	// Rows runs a statement now, and passes each row to scan, which must not use the transaction.
	Rows(sql string, scan func(Row) error, args ...any) error
	// Emit adds events, which are published after the commit.
	Emit(events ...mailbox.Event)

	// Account locks an account, or returns an error of kind NonExistent.
	Account(op string, id mailbox.AccountID) (Account, error)
	// AddMailbox checks that the quotas of a locked account allow one more than its present number
	// of mailboxes.
	AddMailbox(op string, a Account, mailboxes int) error
	// SetQuota sets the account's own limits, see mailstore.Quotas.
	SetQuota(op string, account mailbox.AccountID, l *mailbox.QuotaLimits) error
	// ChangeDomain replaces the shared quota of a user's old domain by that of the new one. An empty
	// name means no domain.
	ChangeDomain(account mailbox.AccountID, was, now string)
	// LeaveQuotas takes a locked account out of all shared quotas: that of the user's domain, and
	// others, whose names it returns.
	LeaveQuotas(a Account, domain string) (added []string, err error)
	// JoinQuotas adds an account, which has no shared quotas, to those that still exist.
	JoinQuotas(a Account, names []string)
}

// An Account is a row of the table accounts.
type Account struct {
	Number int64
	ID     mailbox.AccountID
}

// Options are the settings of a Store, and the few statements that differ between databases.
type Options struct {
	DefaultMailboxes []mailstore.NewMailbox // see semantics.DefaultUse
	MaxMailboxes     int                    // of an account
	AnnotationSize   int                    // of an account, in bytes
	RemovedRetention time.Duration          // how long removed accounts are kept

	// Annotations is an expression for the annotations of the account a, and SaveAnnotations a
	// statement that stores the text $2 for the account with the number $1.
	Annotations, SaveAnnotations string
	// UserName returns an expression for the login name of the account whose ID is in a column, or
	// for an empty text if the user was removed.
	UserName func(column string) string
}

// A Store has the methods that all SQL stores share. Steps of their own transactions are functions
// with a Store as their first parameter, so that the stores do not offer them to their callers.
type Store struct {
	db Database
	o  Options
}

// New returns a Store for a database.
func New(db Database, o Options) *Store { return &Store{db, o} }

// Text reports whether all databases can store s as text. If not, no row contains s.
func Text(s string) bool { return utf8.ValidString(s) && !strings.ContainsRune(s, 0) }

// ID is a destination for Scan: the first bytes of a column are copied to it.
type ID []byte

// ScanBytes is called by Row.Scan.
func (id ID) ScanBytes(b []byte) error {
	copy(id, b)
	return nil
}

// Into returns a function for a Statement that has at most one row: it scans the row into dest.
func Into(dest ...any) func(Row) error {
	return func(r Row) error { return r.Scan(dest...) }
}

// Column returns a function for a Statement with one column: it appends each value to a list.
func Column[T any](list *[]T) func(Row) error {
	return Collect(list, func(v *T) []any { return []any{v} })
}

// Collect returns a function for a Statement that appends a value to a list for each row. The
// function columns returns the destinations for Scan in a new value.
func Collect[T any](list *[]T, columns func(*T) []any) func(Row) error {
	return func(r Row) error {
		var v T
		err := r.Scan(columns(&v)...)
		*list = append(*list, v)
		return err
	}
}

// rows runs one read-only statement, and passes each row to scan.
func (s *Store) rows(ctx context.Context, op, sql string, scan func(Row) error, args ...any) error {
	return s.db.Read(ctx, op, Statement{SQL: sql, Args: args, Scan: scan})
}

// writeAccount is Database.Write for a function that needs a locked account.
func (s *Store) writeAccount(ctx context.Context, op string, account mailbox.AccountID, run func(Tx, Account) error) error {
	return s.db.Write(ctx, op, account, func(t Tx) error {
		a, err := t.Account(op, account)
		if err != nil {
			return err
		}
		return run(t, a)
	})
}

func refuse(kind mailbox.Kind, op, text string) error {
	return &mailbox.Error{Kind: kind, Op: op, Text: text}
}
