package main

import (
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/starling-mail/starling/internal/admin"
)

// TestMailCounts: a mailbox has one row, however many reports it needs.
func TestMailCounts(t *testing.T) {
	var out strings.Builder
	table := mailTable{Writer: tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)}
	table.addCounts([]admin.MailReport{
		{User: "bob", Mailbox: "INBOX", BoxID: "1", Count: 1000},
		{User: "ada", Mailbox: "INBOX", BoxID: "2", Count: 7},
		{User: "bob", Mailbox: "INBOX", BoxID: "1", Count: 429},
		{User: "bob", Mailbox: "Archive", BoxID: "3", Count: 2},
	})
	table.Flush()
	const want = `USER  MAILBOX  MESSAGES
ada   INBOX    7
bob   INBOX    1429
bob   Archive  2
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
