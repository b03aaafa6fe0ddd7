package sqlite

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// BenchmarkGuestPage reads the flags of 500 messages as the owner of the mailbox sees them, and as
// a guest with a private \Seen on each message.
func BenchmarkGuestPage(b *testing.B) {
	s, inbox := filled(b, 500, 200)
	guest := mailbox.NewAccountID()
	all := imap.UIDSet{{Start: 1, Stop: maxUID}}
	if err := s.SetPrivateSeen(b.Context(), inbox, true); err != nil {
		b.Fatal(err)
	}
	if _, err := s.UpdateFlags(b.Context(), inbox, all, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen), Guest: guest}); err != nil {
		b.Fatal(err)
	}
	for name, reader := range map[string]mailbox.AccountID{"owner": {}, "guest": guest} {
		b.Run(name, func(b *testing.B) {
			p := mailstore.Page{Guest: reader}
			for b.Loop() {
				if err := s.Page(b.Context(), inbox, all, mailstore.FieldFlags, 500, &p); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
