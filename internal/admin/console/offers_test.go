package console

import (
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
)

// TestOffers shows and hides the mailboxes that another user shares with ada.
func TestOffers(t *testing.T) {
	s := newSite(t, func(o *Options) {
		o.Admin.Sharing = sharing.Watch(o.Admin.Store, zerolog.Nop())
		t.Cleanup(o.Admin.Sharing.Close)
	})
	share := admin.ChangeRights{User: root, Mailbox: "INBOX", Who: ada, Add: "lr"}
	if _, err := s.o.Admin.Do(t.Context(), share); err != nil {
		t.Fatal(err)
	}
	if err := s.o.Admin.Sharing.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	b := newBrowser(t, s).logIn(ada, adaPassword).sees("Shared mailboxes", root)
	b.press("Hide").sees("Hide all mailboxes of "+root+"?").press("Hide them").sees("The mailboxes are hidden.", "hidden")
	b.press("Show").sees("Show the mailboxes that "+root+" shares with you?").press("Show them").sees("You now see the mailboxes.", "shown")
	s.logs(t, ada, "acl accept", ada)
}
