package source

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/secret"
)

// SQLOptions configure an SQL database. All fields but ByDomain must be set.
type SQLOptions struct {
	// DSN is sqlite: and the absolute path of a file, or the URL of a MySQL, MariaDB or PostgreSQL
	// database.
	DSN string
	// Query returns one row for a user, with the columns described in docs/guides/login-sources.md. Its
	// placeholders become parameters.
	Query       string
	Connections int
	Timeout     time.Duration // how long to wait while another program writes to the file of SQLite
	Hashes      Hashes
	// ByDomain means that all users of a domain have the same entry, which only names their server.
	// Such a source is for Source.Locate, and must serve no local user.
	ByDomain bool
}

// An SQL is a Backend for SQL databases.
type SQL struct {
	pool   *sqlPool
	file   *sqliteFile             // nil for other databases
	login  *secret.Value[sqlLogin] // nil for SQLite
	query  string
	parts  []string // the placeholders, in the order of the parameters
	hashes Hashes

	byDomain         bool
	comparesPassword bool // see the function of this name
}

var _ Finder = (*SQL)(nil)

// NewSQL returns an SQL. It does not connect yet.
func NewSQL(o SQLOptions) (s *SQL, err error) {
	s = &SQL{hashes: o.Hashes, byDomain: o.ByDomain}
	marker := "$"
	path, isSQLite := strings.CutPrefix(o.DSN, "sqlite:")
	switch {
	case isSQLite:
		marker = "?"
		s.file = &sqliteFile{path: path, timeout: o.Timeout}
		err = s.openFile(o.Connections)
	case isMySQL(o.DSN):
		marker = unnumbered
		err = s.openServer(o.DSN, o.Connections)
	default:
		err = s.openServer(o.DSN, o.Connections)
	}
	if err != nil {
		return nil, fmt.Errorf("dsn: %w", err)
	}
	s.query, s.parts = parameterize(o.Query, marker)
	s.comparesPassword = comparesPassword(o.Query)
	if o.ByDomain {
		err = checkDomainQuery(o.Query)
	} else if !slices.Contains(s.parts, "{user}") && !slices.Contains(s.parts, "{local}") {
		err = errors.New("contains neither {user} nor {local}, so it is the same for all users")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("query: %w", err), s.Close())
	}
	return s, nil
}

// unnumbered is the marker for MySQL, where each parameter is a ? without a number.
const unnumbered = ""

// parameterize replaces the placeholders of a template by parameters, each a marker and a number.
// parts has the placeholder of each parameter.
func parameterize(template, marker string) (query string, parts []string) {
	query = placeholder().ReplaceAllStringFunc(template, func(place string) string {
		if marker == unnumbered {
			parts = append(parts, place)
			return "?"
		}
		if !slices.Contains(parts, place) {
			parts = append(parts, place)
		}
		return fmt.Sprint(marker, slices.Index(parts, place)+1)
	})
	return query, parts
}

// openServer opens a database that has a server.
func (s *SQL) openServer(dsn string, connections int) error {
	first, err := parseLogin(dsn)
	if err != nil {
		return err
	}
	s.login = secret.NewForDatabase(first, sqlLogin.equal)
	open := func() *sql.DB { return withLimits(sql.OpenDB(rotatingConnector{s}), connections) }
	s.pool = &sqlPool{login: s.login, open: open, current: &sqlHandle{DB: open(), login: first}}
	return nil
}

// openFile opens a database of SQLite.
func (s *SQL) openFile(connections int) error {
	db, err := s.file.open(false)
	if err != nil {
		return err
	}
	db.SetConnMaxLifetime(reopenAfter)
	s.pool = &sqlPool{current: &sqlHandle{DB: withLimits(db, connections)}}
	return nil
}

// checksPassword reports whether the database checks the password itself.
func (s *SQL) checksPassword() bool { return slices.Contains(s.parts, "{password}") }

func (s *SQL) usesProtocol() bool { return slices.Contains(s.parts, "{protocol}") }

// Verify implements Backend.
func (s *SQL) Verify(ctx context.Context, l Login) (string, error) { return nameOf(ctx, s, l) }

// Lookup implements Backend.
func (s *SQL) Lookup(ctx context.Context, user string) (string, error) {
	return nameOf(ctx, s, Login{User: user})
}

// Find implements Finder.
func (s *SQL) Find(ctx context.Context, l Login) (Entry, error) {
	if l.Password == "" && s.checksPassword() {
		return Entry{}, ErrNoLookup
	}
	r, err := s.row(ctx, l)
	if errors.Is(err, ErrUnknown) && s.checksPassword() || l.isProbe && refusesValue(err) {
		return r.Entry, ErrRefused
	}
	if s.byDomain && r.isPersonal() {
		return Entry{}, fmt.Errorf("%w: %w", errEntry, errPersonalField)
	}
	hasHash := r.password != nil && *r.password != ""
	decides := r.password != nil || r.allowed != nil // the query has a column that can refuse a password
	r.hasPassword = hasHash || decides && !r.AnyPassword
	r.foundByPassword = s.comparesPassword
	r.vouched = s.checksPassword() && !hasHash
	r.mayEcho = s.checksPassword() && hasHash
	if r.AnyPassword && r.isDenied() && !s.checksPassword() {
		r.NoLogin = true // a lookup never reaches match
	}
	r.locked = r.password != nil && s.hashes.isLocked(*r.password)
	if r.password != nil {
		r.Entry.password = digest(*r.password, "")
	}
	r.portForProtocol = s.usesProtocol()
	for _, f := range r.fields {
		r.setField(l.User, f[0], f[1])
	}
	if err == nil && l.Password != "" {
		err = s.match(ctx, r, l)
	}
	return r.Entry, err
}

// match returns nil if the login's password belongs to the row.
func (s *SQL) match(ctx context.Context, r row, l Login) error {
	switch {
	case r.AnyPassword && r.password != nil && *r.password != "":
		return fmt.Errorf("%w: the row has a password, although nopassword is set", errEntry)
	case r.AnyPassword && r.isDenied():
		return auth.ErrCredentials
	case r.AnyPassword:
		return nil
	case r.password == nil && r.allowed == nil && l.isProbe: // nopassword depends on the password
		return auth.ErrCredentials
	case r.password == nil && r.allowed == nil:
		return errors.New(`the query returns neither the column "password" nor "allowed"`)
	case r.allowed != nil && !s.checksPassword():
		return errors.New(`the query returns the column "allowed", but does not use {password}: it would accept any password`)
	case r.isDenied():
		return auth.ErrCredentials
	case r.password != nil:
		return s.hashes.match(ctx, s.hashes.owner(l, r.Entry), *r.password, l.Password)
	}
	return nil
}

// Close implements Backend.
func (s *SQL) Close() error { return s.pool.close() }

// A row is the result of the query. Fields of missing columns have their zero value.
type row struct {
	Entry
	password *string // the hash; "" for NULL
	allowed  *bool
	fields   [][2]string // for setField
}

// isDenied reports whether the row has the column allowed, and that is false.
func (r row) isDenied() bool { return r.allowed != nil && !*r.allowed }

func (s *SQL) row(ctx context.Context, l Login) (row, error) {
	r, err := s.run(ctx, l)
	standIn := asciiOnly(l.User)
	if standIn == l.User || !isCharsetError(err) {
		return r, err
	}
	// No row has a name that its column cannot hold. But a faulty query gets the same errors, and
	// must not make mail bounce. It fails with an ASCII name too.
	l.User = standIn
	charsetError := err
	_, err = s.run(ctx, l)
	if err == nil || errors.Is(err, errEntry) || errors.Is(err, ErrUnknown) {
		return row{charsetError: charsetError}, ErrUnknown
	}
	return row{}, err
}

// asciiOnly replaces all other characters of a name by question marks.
func asciiOnly(name string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII {
			return '?'
		}
		return r
	}, name)
}

// run runs the query once.
func (s *SQL) run(ctx context.Context, l Login) (row, error) {
	db := s.pool.acquire()
	defer s.pool.release(db)
	return s.runIn(ctx, db.DB, l)
}

func (s *SQL) runIn(ctx context.Context, db *sql.DB, l Login) (row, error) {
	args := make([]any, len(s.parts))
	for i, place := range s.parts {
		args[i] = part(place, l)
	}
	if l.isProbe && s.file == nil {
		r, err := s.queryAndRollBack(ctx, db, args)
		if !errors.Is(err, errNoTransaction) {
			return r, err
		}
	}
	r, err := queryRow(ctx, db, s.query, args)
	if s.file != nil && s.file.needsWriting(err) {
		return s.file.queryUnwritten(ctx, s.query, args)
	}
	return r, err
}

var errNoTransaction = errors.New("the query cannot run in a transaction")

// queryAndRollBack is for probes, because a stored procedure may count failures.
func (s *SQL) queryAndRollBack(ctx context.Context, db *sql.DB, args []any) (row, error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil { // some poolers allow none
		return row{}, errNoTransaction
	}
	defer tx.Rollback()
	r, err := queryRow(ctx, tx, s.query, args)
	if controlsTransaction(err) {
		return row{}, errNoTransaction
	}
	return r, err
}

// A querier is a database or a transaction.
type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func queryRow(ctx context.Context, db querier, query string, args []any) (r row, err error) {
	rows, err := db.QueryContext(ctx, query, args...)
	if err != nil {
		return r, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return r, err
	}
	if !rows.Next() {
		isPassword := func(column string) bool { return strings.EqualFold(column, "password") }
		r.othersHavePasswords = slices.ContainsFunc(columns, isPassword)
		return r, cmp.Or(rows.Err(), ErrUnknown)
	}
	values := make([]any, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	if err := rows.Scan(targets...); err != nil {
		return r, err
	}
	for i, column := range columns {
		if err := r.set(strings.ToLower(column), values[i]); err != nil {
			return r, fmt.Errorf("%w: %w", errEntry, err)
		}
	}
	if rows.Next() {
		return r, fmt.Errorf("%w: the query returns several rows", errEntry)
	}
	return r, rows.Err()
}

// set sets the field for one column.
func (r *row) set(column string, value any) error {
	switch column {
	case "name":
		if name := text(value); name != "" {
			r.Names = []string{name}
		}
	case "password":
		r.password = new(text(value))
	case "allowed":
		r.allowed = new(truth(value) == "yes" && !r.isDenied())
	case "disabled":
		r.Disabled = r.Disabled || truth(value) != "no"
	case "nopassword":
		r.AnyPassword = grantsNoPassword(value)
	case "host", "port", "tls", "destuser", "master", "pass":
		_, err := r.Place.Set(column, text(value))
		return err
	case "user", "username", "domain":
		r.fields = append(r.fields, [2]string{column, text(value)})
	default:
		if value == nil || column != "allow_nets" && truth(value) == "no" {
			return nil // no restriction
		}
		known, err := r.Set(column, text(value))
		if !known {
			known, err = r.Place.Set(column, text(value))
		}
		if !known {
			r.fields = append(r.fields, [2]string{column, text(value)})
		}
		return err
	}
	return nil
}

// grantsNoPassword reports whether the column nopassword is true. Queries for Dovecot spell that in many ways.
func grantsNoPassword(value any) bool {
	word := strings.ToLower(strings.TrimSpace(text(value))) // char(n) is padded
	if number, err := strconv.ParseFloat(word, 64); err == nil {
		return number != 0
	}
	return truth(word) == "yes" || word == "on" || word == "nopassword"
}

// text converts a value of a column to a string.
func text(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case []byte:
		return string(v)
	}
	return fmt.Sprint(v)
}

// truth returns "yes" or "no" for a value of a column, or "" if it is neither. NULL is "no".
func truth(v any) string {
	switch strings.ToLower(text(v)) {
	case "true", "t", "yes", "y", "1", "\x01": // the last one is of MySQL's type BIT
		return "yes"
	case "", "false", "f", "no", "n", "0", "\x00":
		return "no"
	}
	return ""
}
