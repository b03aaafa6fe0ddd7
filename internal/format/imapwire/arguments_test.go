package imapwire

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestBoundsOfLongCommands: only the default limits bound the arguments, and only those of long commands.
func TestBoundsOfLongCommands(t *testing.T) {
	set := func(octets int) string { return strings.Repeat("1,", octets/2) + "1" }
	keys := func(n int) string { return strings.Repeat(" 1", n) }
	lists := func(n int) string { return strings.Repeat(" 1,3", n) }
	text := func(octets int) string { return ` TEXT "` + strings.Repeat("x", octets) + `"` }
	const nextLine = " TEXT {1+}\r\nx"
	shortLines := strings.Repeat(keys(32_000)+nextLine, 4)
	explicitLine := func(l *Limits) { l.ExplicitLine = true }
	explicitCommand := func(l *Limits) { l.ExplicitCommand = true }
	otherLine := func(l *Limits) { l.Line = 1 << 20 }
	otherCommand := func(l *Limits) { l.Command = 1 << 20 }

	for name, test := range map[string]struct {
		command string
		change  func(*Limits)
		want    error
	}{
		"longest set":              {"UID FETCH " + set(2<<20-30) + " FLAGS", nil, nil},
		"most arguments":           {"SEARCH " + set(longCommand) + keys(maxArguments-1), nil, nil},
		"one more argument":        {"SEARCH " + set(longCommand) + keys(maxArguments), nil, errArguments},
		"arguments without spaces": {"SEARCH " + strings.Repeat("(1)", longCommand), nil, errArguments},
		"mailboxes":                {"ESEARCH IN (MAILBOXES (a" + keys(longCommand) + ")) ALL", nil, errArguments},
		"unknown key":              {"SEARCH " + set(longCommand) + strings.Repeat(" X ("+strings.Repeat("()", 4000)+")", 2), nil, errArguments},
		"longest texts":            {"SEARCH " + set(longCommand) + text(maxText-1) + text(1), nil, nil},
		"longer texts":             {"SEARCH " + set(longCommand) + text(maxText) + text(1), nil, errArguments},
		"header fields":            {"FETCH " + set(longCommand) + " BODY[HEADER.FIELDS (" + strings.Repeat("x", maxText+1) + ")]", nil, errArguments},
		"text of a short command":  {"SEARCH " + set(longLine) + text(longLine), nil, nil},
		"text beyond a short line": {"SEARCH" + text(longLine) + text(1), nil, errArguments},
		"long mailbox name":        {"CREATE " + strings.Repeat("x", longLine+1), nil, errArguments},
		"long keyword":             {"STORE 1 +FLAGS (" + strings.Repeat("x", longLine+1) + ")", nil, errArguments},
		"long pattern":             {`LIST "" ` + strings.Repeat("x", longLine+1), nil, errArguments},
		"short lines":              {"SEARCH" + shortLines, nil, nil},
		"too many short lines":     {"SEARCH" + shortLines + keys(32_000), nil, errArguments},
		"most keys in a long line": {"SEARCH " + set(longLine) + keys(maxArgumentsOfLines-1), nil, nil},
		"more keys in a long line": {"SEARCH " + set(longLine) + keys(maxArgumentsOfLines), nil, errArguments},
		"most lists":               {"SEARCH " + set(longLine) + lists(maxLists-1), nil, nil},
		"one more list":            {"SEARCH " + set(longLine) + lists(maxLists), nil, errArguments},
		"lists in a short line":    {"SEARCH" + lists(10_000), nil, nil},
		"updated search":           {"SEARCH RETURN (UPDATE) " + set(longLine-100), nil, nil},
		"long updated search":      {"SEARCH RETURN (UPDATE) " + set(longLine), nil, errArguments},
		"its line explicit":        {"SEARCH RETURN (UPDATE) " + set(longLine), explicitLine, nil},
		"explicit line":            {"SEARCH" + keys(130_000), explicitLine, nil},
		"other line":               {"SEARCH" + keys(130_000), otherLine, nil},
		"only the line explicit":   {"SEARCH" + keys(140_000), explicitLine, errArguments},
		"explicit command":         {"SEARCH" + keys(140_000) + text(longCommand), explicitCommand, nil},
		"other command":            {"SEARCH" + keys(140_000) + text(longCommand), otherCommand, nil},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := newDecoder(strings.Repeat("a "+test.command+"\r\n", 2)+"b SEARCH"+shortLines+"\r\n", 4096)
			d.Limits = DefaultLimits()
			d.PassOn = true
			if test.change != nil {
				test.change(&d.Limits)
			}
			for i, want := range []error{test.want, test.want, nil} { // no count outlasts its command
				command, err := d.Command()
				if err == nil {
					_, err = rest(d, command)
				}
				if err != want {
					t.Errorf("command %d: got %v, want %v", i, err, want)
				}
			}
		})
	}
}

// TestRepeatedNumbersAreMerged: a set is merged while it is read, so it never has all its 30,000 ranges.
func TestRepeatedNumbersAreMerged(t *testing.T) {
	d, _ := newDecoder("a UID EXPUNGE 20:*,9,"+strings.Repeat("5,1,2,", 10_000)+"30,7\r\n", 4096)
	if _, err := d.Command(); err != nil {
		t.Fatal(err)
	}
	if err := d.SP(); err != nil {
		t.Fatal(err)
	}
	got, err := d.UIDSet()
	want := imap.UIDSet{{Start: 1, Stop: 2}, {Start: 5, Stop: 5}, {Start: 7, Stop: 7}, {Start: 9, Stop: 9}, {Start: 20}}
	if err != nil || !slices.Equal(got, want) || cap(got) > 15_000 {
		t.Errorf("got %v with the capacity %d, %v", got, cap(got), err)
	}
}

// TestShortKeysAreShared: sharing changes no key, also after a literal.
func TestShortKeysAreShared(t *testing.T) {
	const keys, repeats = " 1 (2) 1:3 NEW TO {0+}\r\n 2 12345 CC a FUZZY CC a", 500
	read := func(text string) SearchAnd {
		d, _ := newDecoder("a SEARCH"+text+"\r\n", 4096)
		_, _ = d.Command() // Search fails too
		search, err := d.Search()
		if err != nil {
			t.Fatal(err)
		}
		return search.Key
	}
	once, got := read(keys), read(strings.Repeat(keys, repeats))
	if !reflect.DeepEqual(got, slices.Repeat(once, repeats)) {
		t.Error("the keys differ")
	}
	firstRange := func(fromEnd int) *imap.SeqRange {
		return &got[len(got)-fromEnd*len(once)].(SearchSet).Set.(imap.SeqSet)[0]
	}
	if firstRange(1) != firstRange(2) {
		t.Error("equal keys share no memory")
	}
}
