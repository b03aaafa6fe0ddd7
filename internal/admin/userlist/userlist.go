// Package userlist reads and writes lists of users: Dovecot's passwd-file, and tables with a header,
// which may be CSV, an Excel workbook or JSON.
package userlist

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/transfer/table"
)

// A List is the content of a file with users.
type List struct {
	Users []Entry
	// Ignored has the columns of a CSV file, or the extra fields of a passwd-file, that Starling
	// does not use, in the order of their first appearance.
	Ignored []string
	// Typed marks a table that Starling has not written, so its names may have typing errors.
	Typed bool
}

// An Entry is a user in a List. Line is the number of the line in the file, counted from 1.
type Entry struct {
	Line int
	auth.ListedUser
}

// Options say how to read passwords.
type Options struct {
	// Scheme is the scheme of hashes that do not begin with a {SCHEME}, like Dovecot's
	// default_pass_scheme. If it is empty, such hashes must have the form of crypt(3).
	Scheme string
	// Literal means that the column "password" of a CSV file always contains plain text, even if
	// the text looks like a hash.
	Literal bool
	// Source is for a list that serves as a source of users. The result then has the restrictions of
	// their logins. A user whose line has a fault stays in the list, with ListedUser.Fault.
	Source bool
}

// Read reads a list in any of the formats. The error lists the invalid lines with their numbers. It
// contains no part of a password or hash. The list then has the users of the valid lines.
func Read(r io.Reader, o Options) (*List, error) {
	l := &reading{o: o}
	return l.read(r)
}

// Scan is Read for a large list: it passes each user to visit, and keeps none.
func Scan(r io.Reader, o Options, visit func(auth.ListedUser)) error {
	l := &reading{o: o, visit: visit}
	_, err := l.read(r)
	return err
}

func (l *reading) read(r io.Reader) (*List, error) {
	list, err := table.Read(r)
	if err != nil {
		return nil, err
	}
	if l.visit == nil {
		l.reserve(list)
	}
	first := slices.IndexFunc(list.Lines, func(line string) bool { return !table.Blank(line) })
	switch {
	case list.HasHeader():
		l.readRows(list)
	case first >= 0 && isPasswdLine(list.Lines[first]):
		l.readPasswdFile(list.Lines)
	case l.o.Source && slices.ContainsFunc(list.Lines, isPasswdLine): // a damaged first line locks out nobody else
		l.readPasswdFile(list.Lines)
	case first >= 0:
		return nil, fmt.Errorf("line %d: neither a line of a passwd-file nor known headings: %s", first+1, table.KnownHeadings)
	case list.Lines == nil:
		return nil, errors.New("no known headings: " + table.KnownHeadings)
	}
	if l.tooLarge != nil {
		return &l.List, l.tooLarge
	}
	if l.count == 0 && l.faults == 0 {
		return nil, errors.New("the list has no users")
	}
	if l.faults > maxFaults {
		l.errs = append(l.errs, fmt.Errorf("and %d more lines", l.faults-maxFaults))
	}
	return &l.List, errors.Join(l.errs...)
}

// These limits keep the memory for any list below 1 GiB. Extras are the aliases, and the extra fields
// that Read keeps for a source. Scan keeps no users, and so allows more of them.
const (
	maxUsers        = 1_000_000
	maxScannedUsers = 2_000_000
	maxExtras       = 2_000_000
)

// reserve makes room for the users of a list. Growing would need twice the memory.
func (l *reading) reserve(list *table.List) {
	n := 0
	if list.Lines == nil {
		for range list.Rows() {
			n++
		}
	}
	for _, line := range list.Lines {
		if !table.Blank(line) {
			n++
		}
	}
	l.Users = make([]Entry, 0, min(n, maxUsers))
}

func isPasswdLine(line string) bool { return !table.Blank(line) && strings.Contains(line, ":") }

// maxFaults is the largest number of invalid lines that an error describes.
const maxFaults = 20

// A reading is the state of Read.
type reading struct {
	List
	o      Options
	faults int
	errs   []error // of the first maxFaults invalid lines

	visit func(auth.ListedUser) // if set, it gets the users instead of List.Users
	count int                   // of users

	verbatim bool  // the names are exactly as they are stored
	extras   int   // see maxExtras
	tooLarge error // ends the reading
}

// add adds the user u of a line to the list. If err is not nil, it records the line as invalid.
func (l *reading) add(line int, u auth.ListedUser, err error) {
	if err == nil && u.Name == "" {
		err = errors.New("the user's name is missing")
	}
	if err != nil && l.o.Source && u.Name != "" {
		u.Fault = fmt.Errorf("line %d: %w", line, err)
		err = nil
	}
	if err == nil {
		l.keep(Entry{line, u})
		return
	}
	l.faults++
	if l.faults <= maxFaults {
		l.errs = append(l.errs, fmt.Errorf("line %d: %w", line, err))
	}
}

// keep adds a user to the list, unless the list has reached a limit.
func (l *reading) keep(e Entry) {
	l.count++
	l.extras += len(e.Aliases)
	userLimit := maxScannedUsers
	if l.visit == nil {
		l.extras += len(e.Fields)
		userLimit = maxUsers
	}
	switch {
	case l.count > userLimit:
		l.tooLarge = textfile.LimitErrorf("line %d: the list has more than %d users: divide it", e.Line, userLimit)
	case l.extras > maxExtras:
		l.tooLarge = textfile.LimitErrorf("line %d: the list has more than %d aliases and extra fields: divide it", e.Line, maxExtras)
	case l.visit != nil:
		l.visit(e.ListedUser)
	default:
		l.Users = append(l.Users, e)
	}
}

// hash reads the hash of a password. With the scheme PLAIN, the text is the password itself.
func (l *reading) hash(text string) (auth.Secret, error) {
	return auth.ParseStored(text, l.o.Scheme)
}
