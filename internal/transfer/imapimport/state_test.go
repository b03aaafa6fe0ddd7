package imapimport

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// TestState checks that the file preserves the records, and that it does not grow with each run.
func TestState(t *testing.T) {
	dir := t.TempDir()
	open := func() *State {
		t.Helper()
		s, err := OpenState(dir, mailbox.AccountID{}, "ada", false)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := open()
	if _, err := OpenState(dir, mailbox.AccountID{}, "ada", false); !errors.Is(err, transfer.ErrBusy) {
		t.Errorf("opened twice: %v", err)
	}
	inbox, err := s.begin("INBOX", 7, "old.example.org:993", mailbox.NewID())
	must(err)
	var pairs []pair
	for i := range imap.UID(50) {
		pairs = append(pairs, pair{there: 2*i + 1, here: 100 - i, flags: mailbox.NewFlags(imap.FlagSeen, "work"), print: fingerprint{byte(i)}})
	}
	must(s.saveMessages(inbox, pairs))
	must(s.note(inbox, stateLine{Subscribed: true}))
	inbox.subscribed = true
	size := 0
	for run := range 50 {
		pairs[3].flags = mailbox.NewFlags(imap.Flag(string(rune('a' + run%20))))
		must(s.saveMessages(inbox, pairs[3:4]))
		must(s.dropMessages(inbox, imap.UIDSetNum(imap.UID(2*run+1))))
		must(s.settle(inbox))
		must(s.saveMark(inbox, mark{Messages: uint32(run), ModSeq: 5}))
		want := *inbox
		must(s.Close())
		s = open()
		inbox = s.record("INBOX", 7)
		if !reflect.DeepEqual(*inbox, want) {
			t.Fatalf("run %d: %+v, want %+v", run, *inbox, want)
		}
		text, err := os.ReadFile(s.path)
		must(err)
		size = max(size, bytes.Count(text, []byte("\n")))
	}
	must(s.Close())
	if size > 40 {
		t.Errorf("the file had %d lines", size)
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("files left: %v", files)
	}
}
