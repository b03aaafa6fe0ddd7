package admin

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A damagedMailbox has the UIDs 1 to 20. The rows of 7 to 9 are on a damaged page, and so are the
// bytes of 8.
type damagedMailbox struct{ mailstore.Store }

var errDamagedPage = &mailbox.Error{Kind: mailbox.Corrupt, Op: "read"}

func (damagedMailbox) Page(_ context.Context, _ mailbox.ID, uids imap.UIDSet, _ mailstore.Fields, _ int, p *mailstore.Page) error {
	p.Rows = nil
	for uid := imap.UID(1); uid <= 20; uid++ {
		if !uids.Contains(uid) {
			continue
		}
		if uid >= 7 && uid <= 9 {
			return errDamagedPage
		}
		p.Add().UID = uid
	}
	return nil
}

func (damagedMailbox) ChangesSince(context.Context, mailbox.ID, mailbox.ModSeq) (*mailbox.Change, bool, error) {
	return &mailbox.Change{Counts: mailbox.Counts{UIDNext: 1_000_000}}, true, nil
}

type textBody struct{ *strings.Reader }

func (textBody) Close() error { return nil }

func (damagedMailbox) Body(_ context.Context, _ mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if uid == 8 {
		return nil, errDamagedPage
	}
	return textBody{strings.NewReader("text")}, nil
}

func TestReadableRows(t *testing.T) {
	var uids imap.UIDSet
	var errs []string
	for row, err := range readableRows(t.Context(), damagedMailbox{}, mailbox.ID{}, 2, mailstore.FieldSize) {
		if err != nil {
			errs = append(errs, err.Error())
			continue
		}
		uidset.Add(&uids, row.UID)
	}
	namesUIDs := func(text string) bool { return strings.Contains(text, "UIDs 7:9 ") }
	if uids.String() != "2:7,9:20" || len(errs) != 1 || !slices.ContainsFunc(errs, namesUIDs) {
		t.Errorf("UIDs %s, errors %q", uids, errs)
	}
}
