package imapwire

import (
	"reflect"
	"strings"
	"testing"
)

func readApplePush(args string) (ApplePush, error) {
	d, _ := newDecoder("a XAPPLEPUSHSERVICE "+args+"\r\n", 64)
	if _, err := d.Command(); err != nil {
		return ApplePush{}, err
	}
	return d.ApplePush()
}

func TestApplePush(t *testing.T) {
	got, err := readApplePush(`mailboxes (INBOX "Entw&APw-rfe") "APS-Version" "2" aps-account-id {1+}` + "\r\n" + `A aps-device-token T aps-subtopic S`)
	if want := (ApplePush{"2", "A", "T", "S", []string{"INBOX", "Entwürfe"}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q, %v", got, err)
	}
	for _, args := range []string{"", "aps-version", "colour red", "mailboxes INBOX", "mailboxes (" + strings.Repeat("a ", maxPushMailboxes) + "a)"} {
		if got, err := readApplePush(args); err == nil {
			t.Errorf("%.30q became %.30q", args, got)
		}
	}
}

func FuzzApplePush(f *testing.F) {
	for _, args := range []string{"aps-version 2 mailboxes ()", `mailboxes (a "b c") mailboxes (d)`, "aps-subtopic {1+}\r\nx", "mailboxes (("} {
		f.Add(args)
	}
	f.Fuzz(func(t *testing.T, args string) {
		if a, err := readApplePush(args); err == nil && len(a.Mailboxes) > maxPushMailboxes {
			t.Errorf("%d mailboxes", len(a.Mailboxes))
		}
	})
}
