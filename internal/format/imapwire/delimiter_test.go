package imapwire

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestClientsDelimiter(t *testing.T) {
	const name = "Lists/v1.2/\u00e4"
	e := Encoder{Delimiter: '.'}
	e.List(&imap.ListData{Mailbox: name, Delim: '/'})
	if got, want := string(e.Buf), "* LIST () \".\" \"Lists.v1/2.&AOQ-\"\r\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	d, err := Reread([]Value{{Form: Quoted, Text: "Lists.v1/2.&AOQ-"}}, DefaultLimits(), false)
	if err != nil {
		t.Fatal(err)
	}
	d.Delimiter = '.'
	if got, err := d.OneMailbox(); got != name {
		t.Errorf("%q, %v", got, err)
	}
}
