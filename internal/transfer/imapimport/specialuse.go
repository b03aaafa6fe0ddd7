package imapimport

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/transfer"
)

// usesOf returns the special use of each folder (RFC 6154 §2), or "" if it has none. Each use
// belongs to at most one folder. If the server does not report a use for any folder, usesOf looks
// for a well-known name. It ignores uses such as \Flagged, whose folders only show messages of
// other folders.
func usesOf(folders []folder) []imap.MailboxAttr {
	uses := make([]imap.MailboxAttr, len(folders))
	for _, known := range transfer.SpecialUses() {
		i := slices.IndexFunc(folders, func(f folder) bool { return f.has(known.Use) })
		for _, name := range known.Names {
			if i >= 0 {
				break
			}
			i = slices.IndexFunc(folders, func(f folder) bool {
				return len(f.levels) == 1 && strings.EqualFold(f.levels[0], name)
			})
		}
		if i < 0 && known.Use == imap.MailboxAttrArchive {
			// Gmail has no archive folder. The archived messages are the messages in All Mail that
			// have no label.
			i = slices.IndexFunc(folders, func(f folder) bool { return f.has(imap.MailboxAttrAll) })
		}
		if i >= 0 && uses[i] == "" {
			uses[i] = known.Use
		}
	}
	return uses
}
