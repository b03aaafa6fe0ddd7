package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/internal/transfer/table"
)

// A transferList is the file in --user-list of the commands import, migrate and upstream move.
type transferList struct {
	users       []imapimport.User
	hasHeadings bool
}

// errEmptyList means that a list is the JSON output of a command that has found nobody.
var errEmptyList = errors.New("the list has no users")

// readTransferList reads a list, and warns of the rows that it takes for a title. master is as for
// imapimport.ReadUsers. consequence says in an error what has not happened.
func (a *app) readTransferList(path string, master bool, consequence string) (list transferList, err error) {
	file, err := os.Open(path)
	if err != nil {
		return list, err
	}
	defer file.Close()
	var content bytes.Buffer // the file may be a pipe
	list.users, err = imapimport.ReadUsers(io.TeeReader(file, &content), master)
	if err != nil && strings.TrimSpace(content.String()) == "[]" {
		return list, fmt.Errorf("%s: %w", path, errEmptyList)
	}
	if err != nil {
		return list, fmt.Errorf("%s has errors, so %s:\n%w", path, consequence, err)
	}
	rows, err := table.Read(&content)
	if err != nil {
		return list, err
	}
	list.hasHeadings = rows.HasHeader() && list.users[0].Line != rows.HeaderLine()
	if list.hasHeadings && !rows.FirstRow() {
		fmt.Fprintf(a.stderr, "imapd: %s: the rows above the headings are skipped as a title\n", path)
	}
	return list, nil
}

// listedUsers returns the users in a file, or else those in args: each once.
func (a *app) listedUsers(path string, args []string) ([]string, error) {
	if path == "" {
		return slices.Compact(slices.Sorted(slices.Values(splitAddresses(args)))), nil
	}
	list, err := a.readTransferList(path, true, "nobody was moved")
	if err != nil {
		return nil, err
	}
	var names []string
	var renamed []int // lines
	for _, u := range list.users {
		if strings.Contains(u.Here, ":") { // the rest of the line may be a password
			return nil, fmt.Errorf("%s:%d looks like a passwd-file: list only the names, as with \"cut -d: -f1\"", path, u.Line)
		}
		if !strings.EqualFold(u.There, u.Here) && (list.hasHeadings || looksLikeName.MatchString(u.There)) {
			renamed = append(renamed, u.Line)
		}
		names = append(names, u.Here)
	}
	if len(renamed) > 0 { // without the text, which may be a password
		fmt.Fprintf(a.stderr, "imapd: warning: %s:%d seems to have a second name, which is ignored: a migration keeps the name (%s in all)\n",
			path, renamed[0], display.Count(len(renamed), "line"))
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// looksLikeName matches an address, and a login that resembles neither a person's name nor most passwords.
var looksLikeName = regexp.MustCompile(`^([^\s@]+@[^\s@]+\.[^\s@]+|[\p{Ll}._-]+)$`)
