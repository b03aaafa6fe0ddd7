package imapimport

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/transfer/table"
)

// A User is one line of a user list.
type User struct {
	Line     int // from 1
	Here     string
	There    string
	Password string // remote password; empty with a master user
}

// ReadUsers reads a list of users, which a spreadsheet program has saved or a person has written. If
// a row has headings, they name the columns, and the rows above it are a title. Otherwise each line has
// the local user, the remote user and the remote password, separated by semicolons, tabs or commas. If
// the remote user is missing, both users have the same name. If master is true, the passwords may be
// missing, because all users log in with the same credentials. Empty rows and comments are ignored.
//
// The error lists all invalid lines with their numbers.
func ReadUsers(r io.Reader, master bool) ([]User, error) {
	list, err := table.Read(r)
	if err != nil {
		return nil, err
	}
	l := userList{master: master, seen: map[[2]string]int{}}
	switch {
	case !list.HasHeader() && list.Lines == nil:
		return nil, errors.New("no known headings: " + table.KnownHeadings)
	case !list.HasHeader() || master && isUser(list.Header(), list.Lines) && !hasTitle(list):
		l.readLines(list.Lines)
	case !list.FirstRow() && hasUserAboveHeader(list):
		return nil, errors.New("the row with the headings must be the first one: " + table.KnownHeadings)
	default:
		if err := l.readRows(list); err != nil {
			return nil, err
		}
	}
	if len(l.faults) == 0 && len(l.users) == 0 {
		return nil, errors.New("the list has no users")
	}
	return l.users, errors.Join(l.faults...)
}

// hasUserAboveHeader reports whether a line above the headings is a user rather than a title: it begins
// with an address, or no row follows the headings.
func hasUserAboveHeader(list *table.List) bool {
	hasRows := false
	for range list.Rows() {
		hasRows = true
		break
	}
	if !hasRows || list.Lines == nil {
		return !hasRows
	}
	return slices.ContainsFunc(list.Lines[:list.HeaderLine()-1], beginsWithAddress().MatchString)
}

// hasTitle reports whether a line above the headings has several words, unlike the name of a user.
func hasTitle(list *table.List) bool {
	isTitle := func(line string) bool { return !table.Blank(line) && len(strings.Fields(line)) > 1 }
	return list.Lines != nil && slices.ContainsFunc(list.Lines[:list.HeaderLine()-1], isTitle)
}

var beginsWithAddress = lazy.Regexp(`^\s*"?[^\s"#;,@]+@[^\s";,]+"?\s*[;,\t]`)

// A userList is the state of ReadUsers.
type userList struct {
	master bool
	users  []User
	faults []error
	seen   map[[2]string]int // line of each pair of users
}

// add adds a user, unless err says that the line is invalid.
func (l *userList) add(u User, err error) {
	if err == nil && u.Here == "" {
		err = errors.New("user missing")
	}
	u.There = cmp.Or(u.There, u.Here)
	if err == nil && !l.master && u.Password == "" {
		err = errors.New("password missing")
	}
	pair := [2]string{u.Here, u.There}
	if err == nil && l.seen[pair] > 0 {
		err = fmt.Errorf("same users as in line %d", l.seen[pair])
	}
	if err != nil {
		l.faults = append(l.faults, fmt.Errorf("line %d: %w", u.Line, err))
		return
	}
	l.seen[pair] = u.Line
	l.users = append(l.users, u)
}

// readRows reads a list with headings.
func (l *userList) readRows(list *table.List) error {
	here, there := sides(list)
	if !l.master && !list.Has(table.Password) {
		return fmt.Errorf("no heading for passwords (headings: %q): %s", texts(list.Header()), table.KnownHeadings)
	}
	for row := range list.Rows() {
		u, err := User{Line: row.Line}, row.Err
		if err == nil {
			var userHere, userThere table.Field
			userHere, err = row.Cell(here)
			if err == nil {
				userThere, err = row.Cell(there)
			}
			u.Here, u.There = strings.TrimSpace(userHere.Text), strings.TrimSpace(userThere.Text)
		}
		if err == nil && !l.master {
			u.Password, err = row.Password()
		}
		l.add(u, err)
	}
	return nil
}

// sides returns the columns with the local and the remote user. If the headings do not name the two
// servers, a mail address is for the local server, and a login name for the remote one.
func sides(list *table.List) (here, there table.Column) {
	here, ok := list.First(table.Here)
	if !ok {
		here, _ = list.First(table.Address, table.Login, table.Account, table.There)
	}
	there, ok = list.First(table.There, table.Login)
	if !ok {
		there = here
	}
	return here, there
}

func texts(fields []table.Field) (list []string) {
	for _, f := range fields {
		list = append(list, f.Text)
	}
	return list
}

// readLines reads a list without headings.
func (l *userList) readLines(lines []string) {
	delimiter, columns := shape(lines)
	for i, line := range lines {
		if table.Blank(line) {
			continue
		}
		u := User{Line: i + 1}
		fields, err := table.Split(line, delimiter)
		if err == nil {
			err = table.CheckText(line)
		}
		emptyLast := strings.HasSuffix(strings.TrimSpace(line), string(delimiter))
		if err == nil && !l.master && columns == 2 && emptyLast {
			err = errors.New("password missing in the last column: if the passwords are in another column, " +
				`write headings such as "user;password" into the first line`)
		}
		if err == nil {
			err = u.fill(fields, columns, l.master)
		}
		l.add(u, err)
	}
}

// shape finds the delimiter of the list, and the number of columns, which is at most three. It
// chooses the delimiter with which most lines have the same number of columns. Other delimiters may
// be part of passwords.
func shape(lines []string) (delimiter byte, columns int) {
	delimiter, columns = ';', 1
	most := 0
	for _, d := range table.Delimiters {
		count := [4]int{}
		endsWithDelimiter := func(line string) bool { return strings.HasSuffix(strings.TrimSpace(line), string(d)) }
		if most == 0 && slices.ContainsFunc(lines, endsWithDelimiter) { // a single column, and empty ones after it
			delimiter = d
		}
		for _, line := range lines {
			if table.Blank(line) {
				continue
			}
			if fields, err := table.Split(line, d); err == nil && len(fields) <= 3 {
				count[len(fields)]++
			}
		}
		for n := 3; n >= 2; n-- {
			if count[n] > most {
				delimiter, columns, most = d, n, count[n]
			}
		}
	}
	return delimiter, columns
}

// fill sets u from the fields of a line.
func (u *User) fill(fields []table.Field, columns int, master bool) error {
	if len(fields) == 0 {
		return errors.New("user missing")
	}
	const advice = "if a password contains a delimiter, put the password in quotes"
	if len(fields) > columns && columns == 1 { // no line has 2 or 3 columns
		return fmt.Errorf("%d columns, but at most 3 are possible: %s", len(fields), advice)
	}
	if len(fields) > columns {
		return fmt.Errorf("%d columns, but other lines have %d: %s", len(fields), columns, advice)
	}
	u.Here = strings.TrimSpace(fields[0].Text)
	if !master {
		if len(fields) < max(columns, 2) {
			return errors.New("password missing")
		}
		var err error
		u.Password, err = fields[len(fields)-1].Password()
		if err != nil {
			return err
		}
		fields = fields[:len(fields)-1]
	}
	if len(fields) > 1 {
		u.There = strings.TrimSpace(fields[1].Text)
	}
	return nil
}

// isUser reports whether a line that looks like a header, such as "mail", may be a user. This is
// the case if the line has only one name and no line has an address. If the line is a header after
// all, the import reports that there is no such user.
func isUser(fields []table.Field, lines []string) bool {
	return !slices.ContainsFunc(fields, func(f table.Field) bool { return f.Text != fields[0].Text }) &&
		!slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, "@") })
}
