package imaprelay

import (
	"strings"
	"testing"
)

// A resultKeeper is an Observer that keeps the last Result.
type resultKeeper struct {
	recorder
	last Result
}

func (k *resultKeeper) Completed(r Result) { k.last = r }

// TestEcho checks which parts of a command count as its arguments, and that a barrier precedes the next
// command only if they have a line break.
func TestEcho(t *testing.T) {
	for _, c := range []struct {
		command            string
		hasWord, isDivided bool
	}{
		{"SELECT Temporary", true, false},
		{"SELECT Entw&APw-rfe", false, false},
		{`LIST "" %`, false, false},
		{"SEARCH TEXT {9+}\r\ntemporary", true, false},
		{"SEARCH TEXT {4+}\r\na\r\nb", false, true},
		{"STATUS a&AA0ACg-b (MESSAGES)", false, true},
		{"APPEND x {11+}\r\ntemporary\r\n", false, false},
		{"STORE 1 FLAGS {4+}\r\na\r\nb", false, true},
		{"RENAME x {4+}\r\na\r\nb", false, true},
		{"APPEND {9+}\r\ntemporary {2+}\r\n\r\n", true, false},
		{"UID REPLACE 1 x {11+}\r\ntemporary\r\n", false, false},
		{"APPEND x CATENATE (URL {12+}\r\ntemporary%0a)", true, true},
		{"APPEND x CATENATE (URL /y TEXT {11+}\r\ntemporary\r\n)", false, false},
		{"SEARCH TEXT " + strings.Repeat("a", maxArguments), true, false},
		{"SEARCH TEXT " + strings.Repeat("a", maxArguments) + "&AAo-", true, true},
	} {
		var m Machine
		observer := new(resultKeeper)
		m.Begin(observer, &Login{})
		sent, err := m.FromClient(nil, []byte("a "+c.command+"\r\nb NOOP\r\n"))
		if err != nil {
			t.Fatal(err)
		}
		isDivided := strings.HasSuffix(string(sent), " XBARRIER\r\n")
		if isDivided != c.isDivided || isDivided == strings.Contains(string(sent), "b NOOP") {
			t.Errorf("%.50q: the backend gets %.100q", c.command, sent)
		}
		if _, err := m.FromBackend(nil, []byte("a NO temporary\r\n")); err != nil {
			t.Fatal(err)
		}
		if observer.last.Arguments.Have("temporary") != c.hasWord {
			t.Errorf("%.50q: the arguments are %q", c.command, observer.last.Arguments)
		}
	}
}
