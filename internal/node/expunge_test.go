package node

import (
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// TestExpungeFrom: messages are deleted after their time in the mailbox, and only from the selected
// mailbox. Their date of arrival does not matter.
func TestExpungeFrom(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	u, err := store.AddUser(t.Context(), mailbox.User{Name: "alice"}, []mailstore.NewMailbox{{Name: "Papierkorb", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrTrash}}, {Name: "Lists"}})
	if err != nil {
		t.Fatal(err)
	}
	draft, err := store.Receive(t.Context(), strings.NewReader("Subject: old\r\n\r\n"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer draft.Discard()
	boxes, err := store.List(t.Context(), u.Account)
	if err != nil {
		t.Fatal(err)
	}
	for _, box := range boxes {
		old := mailstore.Incoming{Draft: draft, Received: time.Now().AddDate(-1, 0, 0)}
		if _, err := store.Append(t.Context(), box.ID, []mailstore.Incoming{old, old}); err != nil {
			t.Fatal(err)
		}
	}
	s := &admin.Service{Store: store, ParseKeys: parseKeys(store, nil)}
	const day = 24 * time.Hour
	trash, lists := config.Mailbox{Name: "Trash", Use: `\Trash`, Expunge: 30 * day}, config.Mailbox{Name: "Lists", Expunge: day}
	for _, c := range []struct {
		box   config.Mailbox
		after time.Duration
		want  int
	}{
		{trash, 0, 0}, {trash, 30*day - time.Second, 0}, {trash, 31 * day, 2}, {trash, 31 * day, 0},
		{lists, 0, 0}, {lists, 2 * day, 2}, {config.Mailbox{Name: "Missing", Expunge: day}, 9 * day, 0},
	} {
		if got, err := expungeFrom(t.Context(), s, c.box, time.Now().Add(c.after)); got != c.want || err != nil {
			t.Errorf("%s after %v: %d messages deleted, %v; want %d", c.box.Name, c.after, got, err, c.want)
		}
	}
	inbox, err := store.Lookup(t.Context(), u.Account, mailbox.Inbox)
	if err != nil || inbox.Counts.Messages != 2 {
		t.Errorf("INBOX has %d messages, %v; want 2", inbox.Counts.Messages, err)
	}
}
