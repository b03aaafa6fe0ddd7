package imaprelay

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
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
		if _, err := m.FromBackend(nil, []byte("a NO [SERVERBUG] temporary\r\n")); err != nil {
			t.Fatal(err)
		}
		if observer.last.Arguments.Have("temporary") != (c.hasWord || c.isDivided) {
			t.Errorf("%.50q: the arguments are %q", c.command, observer.last.Arguments)
		}
		if (observer.last.Code == "") != c.isDivided {
			t.Errorf("%.50q: the code is %q", c.command, observer.last.Code)
		}
	}
}

// TestRefusedMailbox: Dovecot 2.3 sends no response code for a missing mailbox.
func TestRefusedMailbox(t *testing.T) {
	for _, c := range []struct {
		command, answer string
		namesInbox      bool
		kind            mailbox.Kind
	}{
		{"SELECT Temporary", "Mailbox doesn't exist: Temporary", false, mailbox.NonExistent},
		{"STATUS inbox (MESSAGES)", "Mailbox doesn't exist: INBOX", true, mailbox.NonExistent},
		{"UID COPY 1 Old", "Mailbox does not exist", false, mailbox.NonExistent},
		{"SELECT INBOX", "System I/O error", true, mailbox.Unavailable},
		{"SELECT INBOX", "[INUSE] Timeout while waiting for lock", true, mailbox.Other},
	} {
		var m Machine
		observer := new(resultKeeper)
		m.Begin(observer, &Login{})
		if _, err := m.FromClient(nil, []byte("a "+c.command+"\r\n")); err != nil {
			t.Fatal(err)
		}
		if _, err := m.FromBackend(nil, []byte("a NO "+c.answer+"\r\n")); err != nil {
			t.Fatal(err)
		}
		if got := observer.last; got.NamesInbox != c.namesInbox || got.KindByText() != c.kind {
			t.Errorf("%s: got %+v of kind %v", c.command, got, got.KindByText())
		}
	}
}
