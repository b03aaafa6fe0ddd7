package transfer

import (
	"context"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/text/unicode/norm"

	"github.com/starling-mail/starling/internal/mailstore"
)

// destination returns the mailbox for a folder, and creates it if necessary. This is the mailbox
// of the same name, unless an import from the server has put the folder's mail into another one.
func (im *importer) destination(ctx context.Context, f Folder, boxes []mailstore.Info) (mailstore.Info, error) {
	own, exists := findMailbox(boxes, f.Name)
	candidates := slices.DeleteFunc(slices.Clone(boxes), func(b mailstore.Info) bool {
		return b.ID == own.ID || !im.mayBeCopy(b, f)
	})
	if len(candidates) > 0 {
		if exists {
			candidates = slices.Insert(candidates, 0, own)
		}
		info, found, err := im.firstWithMail(ctx, f, candidates)
		if found || err != nil {
			return info, err
		}
	}
	if exists {
		return own, nil
	}
	return im.store.Create(ctx, f.Name)
}

func findMailbox(boxes []mailstore.Info, name string) (info mailstore.Info, found bool) {
	i := slices.IndexFunc(boxes, func(b mailstore.Info) bool { return b.Name == name && !b.ID.IsZero() })
	if i < 0 { // a mailbox of an earlier import may have a name that is not normalised
		i = slices.IndexFunc(boxes, func(b mailstore.Info) bool { return norm.NFC.String(b.Name) == name && !b.ID.IsZero() })
	}
	if i < 0 {
		return info, false
	}
	return boxes[i], true
}

// mayBeCopy reports whether an import from the server may have filled a mailbox from the folder.
func (im *importer) mayBeCopy(b mailstore.Info, f Folder) bool {
	if im.source.into != "" || b.ID.IsZero() || b.Counts.UIDNext <= 1 {
		return false
	}
	if len(b.SpecialUse) == 0 { // its user has renamed it, perhaps into the trash
		return false
	}
	hasOtherOriginal := slices.ContainsFunc(im.source.Folders, func(other Folder) bool {
		return other.Name != f.Name && other.UIDValidity == b.UIDValidity
	})
	if hasOtherOriginal {
		return false
	}
	return f.UIDValidity == b.UIDValidity || slices.Contains(b.SpecialUse, useOfName(f.Name))
}

// useOfName returns the special use that a mailbox with this name usually has, or "".
func useOfName(name string) imap.MailboxAttr {
	for _, known := range SpecialUses() {
		if slices.ContainsFunc(known.Names, func(usual string) bool { return strings.EqualFold(usual, name) }) {
			return known.Use
		}
	}
	return ""
}

// firstWithMail reads the folder up to the first message that one of the mailboxes has, or has got
// from an earlier run. It returns the first such mailbox.
func (im *importer) firstWithMail(ctx context.Context, f Folder, boxes []mailstore.Info) (info mailstore.Info, found bool, err error) {
	present := make([]map[string]int, len(boxes))
	for i, b := range boxes {
		present[i], err = im.countSums(ctx, b)
		if err != nil {
			return info, false, err
		}
	}
	for item, err := range f.Items {
		if ctx.Err() != nil {
			return info, false, context.Cause(ctx)
		}
		if err != nil {
			continue // the import reads the message again, and reports the error
		}
		for i, b := range boxes {
			if im.journal.has(b.ID, item.Key) || im.journal.hadFile(b.ID, item) || present[i][item.Sum] > 0 {
				return b, true, nil
			}
		}
	}
	return info, false, nil
}
