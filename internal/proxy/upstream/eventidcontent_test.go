package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestEventIDCoversContent: servers with local indexes give one mod-sequence to different changes.
func TestEventIDCoversContent(t *testing.T) {
	sess := &session{server: new(server), account: &userAccount{Account: new(connpool.Account)}}
	b := &box{session: sess, name: mailbox.Inbox, uidValidity: 1}
	b.Line = 1
	b.status.Store(new(imapclient.StatusData))
	flags := func(uid imap.UID, flag imap.Flag) []mailbox.FlagChange {
		return []mailbox.FlagChange{{UIDs: imap.UIDSetNum(uid), Flags: mailbox.NewFlags(flag)}}
	}
	names := map[string]string{} // by ID
	for name, change := range map[string]mailbox.Change{
		"mail":                  {ModSeq: 5, Added: imap.UIDSetNum(1)},
		"other mail":            {ModSeq: 5, Added: imap.UIDSetNum(2)},
		"expunge":               {ModSeq: 5, Expunged: imap.UIDSetNum(1)},
		"other expunge":         {ModSeq: 5, Expunged: imap.UIDSetNum(2)},
		"flag":                  {ModSeq: 5, Flags: flags(1, imap.FlagSeen)},
		"flag of other message": {ModSeq: 5, Flags: flags(2, imap.FlagSeen)},
		"other flag":            {ModSeq: 5, Flags: flags(1, imap.FlagDraft)},
		"keyword":               {ModSeq: 5, Flags: flags(1, "one")},
		"other keyword":         {ModSeq: 5, Flags: flags(1, "two")},
		"same flag again":       {ModSeq: 7, Flags: flags(1, imap.FlagSeen)},
	} {
		id := changeform.ID(b.withEventID(mailbox.ChangeEvent(&change)))
		if other, isTaken := names[id]; isTaken {
			t.Errorf("%q and %q have one ID", name, other)
		}
		names[id] = name

		change.Counts.Unseen++ // another node may have asked for the counts later
		if changeform.ID(b.withEventID(mailbox.ChangeEvent(&change))) != id {
			t.Errorf("%q has two IDs", name)
		}
	}
}
