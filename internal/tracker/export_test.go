package tracker

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Suppress keeps Flush from telling the flags of the Change with ModSeq m. It is for a Change whose
// flags the client knows from its own command, such as STORE with .SILENT (RFC 9051 §6.4.6).
func (v *View) Suppress(m mailbox.ModSeq) { v.suppress(modSeqRange{prev: m - 1, last: m}) }

// Open is OpenAs for the owner.
func (s *Set) Open(ctx context.Context, box mailbox.ID, w Watcher) (*View, error) {
	return s.OpenAs(ctx, box, mailbox.AccountID{}, w)
}
