package console

import (
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deletedPage is the content of the page with messages that can be restored.
type deletedPage struct {
	User, Search string
	Account      mailbox.AccountID
	Folders      []deletedFolder
	Existing     []deletedFolder // mailboxes that still exist, with the number of their deleted messages
	Skipped      []string        // see restoreResult.skippedFields
	foundMail
}

// A deletedFolder is a deleted mailbox, with the deleted mailboxes below it.
type deletedFolder struct {
	mailstore.Info
	IDs      []mailbox.ID
	Messages int
	Size     int64
}

// foldersOf groups deleted mailboxes, which are sorted by name.
func foldersOf(kept []mailstore.Info) (list []deletedFolder) {
	for _, k := range kept {
		if k.Deleted.IsZero() {
			continue // only some of its messages were deleted
		}
		i := parentRow(list, k)
		if i < 0 {
			i = len(list)
			list = append(list, deletedFolder{Info: k})
		}
		f := &list[i]
		f.IDs = append(f.IDs, k.ID)
		f.Messages += int(k.Counts.Messages)
		f.Size += k.Counts.Size
	}
	return list
}

// parentRow returns the index of the folder above a deleted mailbox, or -1. If that folder was deleted
// several times, the mailbox belongs to the nearest deletion: clients differ in which they delete first.
// But it does not belong to a folder that had been replaced before the mailbox was created.
func parentRow(list []deletedFolder, box mailstore.Info) int {
	distance := func(f deletedFolder) time.Duration { return f.Deleted.Sub(box.Deleted).Abs() }
	nearest := -1
	for i, f := range list { // folders of one name are in the order of their creation
		isReplaced := f.Successor != 0 && f.Successor < box.Number
		if isReplaced || !strings.HasPrefix(box.Name, f.Name+mailbox.Delimiter) {
			continue
		}
		if nearest < 0 || f.Number < box.Number || distance(f) < distance(list[nearest]) {
			nearest = i
		}
	}
	return nearest
}

// owner returns the user whose deleted mail the page is about. Only administrators can name
// somebody else.
func (v *request) owner() string {
	if name := v.query("name"); name != "" && v.admin {
		return name
	}
	return v.user.Name
}

// deletedKeys returns the keys of SEARCH for the page's search.
func (v *request) deletedKeys() string {
	if v.query("search") == "" {
		return "ALL"
	}
	return searchKeys(v.query("search"))
}

func (v *request) deleted() error { return v.showDeleted(nil) }

func (v *request) showDeleted(skipped []string) error {
	u, err := v.findUser(v.r, v.owner())
	if err != nil {
		return err
	}
	page := deletedPage{User: u.Name, Account: u.Account, Search: v.query("search"), Skipped: skipped}
	page.foundMail, err = v.find(admin.MailWork{Do: admin.MailRestore, DryRun: true, User: page.User, Keys: v.deletedKeys()})
	if err != nil {
		return err
	}
	if page.Search == "" {
		kept, err := v.o.Admin.Store.KeptMailboxes(v.r.Context(), u.Account)
		if err != nil {
			return err
		}
		page.Folders = foldersOf(kept)
		for _, box := range kept {
			messages := page.byBox[box.ID.String()]
			if box.Deleted.IsZero() && messages > 0 {
				page.Existing = append(page.Existing, deletedFolder{Info: box, Messages: messages})
			}
		}
	}
	return v.show("deleted", "Deleted mail", page)
}
