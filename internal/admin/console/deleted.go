package console

import (
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/searchform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deletedPage is the content of the page with messages that can be restored.
type deletedPage struct {
	User, Search string
	Account      mailbox.AccountID
	Folders      []deletedFolder
	Existing     []deletedFolder // mailboxes that still exist, with the number of their deleted messages
	WithCopies   bool            // the page lists all deleted copies, and not only lost mail
	Copies       int             // the number of deleted messages that are not listed
	StillIn      map[admin.EmailID]string
	Messages     []foundMessage // of this page, the last deleted first
	Total        int
	pager
}

// A deletedFolder is a deleted mailbox, with the deleted mailboxes below it.
type deletedFolder struct {
	mailstore.Info
	IDs      []mailbox.ID
	Messages int
	Copies   int // further ones that are not listed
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

// A deletedList has the messages that the page lists, and from which all its buttons choose.
type deletedList struct {
	kept     []mailstore.Info
	unlisted admin.KeptSet // the copies of mail that is not lost, unless they are listed
	stillIn  map[admin.EmailID]string
	messages []foundMessage // the last deleted first
}

func (v *request) withCopies() bool { return v.query("copies") != "" }

// listDeleted returns the lost mail that matches the search, or on request all deleted copies.
func (v *request) listDeleted(u mailbox.User) (deletedList, error) {
	kept, err := v.o.Admin.Store.KeptMailboxes(v.r.Context(), u.Account)
	if err != nil {
		return deletedList{}, err
	}
	losses, err := admin.FindLosses(v.r.Context(), v.o.Admin.Store, u.Account, kept)
	if err != nil {
		return deletedList{}, err
	}
	list := deletedList{kept: kept, unlisted: losses.Others, stillIn: losses.StillIn}
	among := losses.Lost
	if v.withCopies() {
		list.unlisted = nil
		for box, uids := range losses.Others {
			among[box] = uidset.Merge(slices.Concat(among[box], uids))
		}
	}
	found, err := v.find(admin.MailWork{Do: admin.MailRestore, DryRun: true, User: u.Name, Keys: "ALL", Among: among}, math.MaxInt)
	words := searchWords(v.query("search")) // SEARCH would tell accents apart
	list.messages = slices.DeleteFunc(found.Messages, func(m foundMessage) bool {
		return len(words) > 0 && !searchform.HasAll(m.From+"\n"+m.Subject+"\n<"+m.MessageID+">", words)
	})
	return list, err
}

// set returns the listed messages.
func (l deletedList) set() admin.KeptSet {
	uids := make(map[mailbox.ID][]imap.UID)
	for _, m := range l.messages {
		box, _ := mailbox.ParseID(m.BoxID) // it comes from the store
		uids[box] = append(uids[box], m.UID)
	}
	return admin.NewKeptSet(uids)
}

// folders returns the deleted folders and the existing ones, with the counts of the listed messages.
func (l deletedList) folders() (deleted, existing []deletedFolder) {
	counts := make(map[string]mailbox.Counts) // by BoxID
	for _, m := range l.messages {
		c := counts[m.BoxID]
		c.Messages++
		c.Size += m.Size
		counts[m.BoxID] = c
	}
	kept := slices.Clone(l.kept)
	for i := range kept {
		box := &kept[i]
		box.Counts = counts[box.ID.String()]
		if box.Deleted.IsZero() && box.Counts.Messages > 0 {
			existing = append(existing, deletedFolder{Info: *box, Messages: int(box.Counts.Messages)})
		}
	}
	deleted = foldersOf(kept)
	for i := range deleted {
		for _, id := range deleted[i].IDs {
			deleted[i].Copies += int(uidset.Count(l.unlisted[id]))
		}
	}
	return deleted, existing
}

func (v *request) deleted() error {
	u, err := v.findUser(v.r, v.owner())
	if err != nil {
		return err
	}
	list, err := v.listDeleted(u)
	if err != nil {
		return err
	}
	page := deletedPage{
		User:       u.Name,
		Account:    u.Account,
		Search:     v.query("search"),
		WithCopies: v.withCopies(),
		StillIn:    list.stillIn,
		Total:      len(list.messages),
	}
	query := url.Values{"name": {u.Name}, "search": {page.Search}, "copies": {v.query("copies")}}
	page.Messages, page.pager = paginate(list.messages, maxRows, v.r.FormValue("page"), "/deleted", query)
	for _, uids := range list.unlisted {
		page.Copies += int(uidset.Count(uids))
	}
	if page.Search == "" {
		page.Folders, page.Existing = list.folders()
	}
	return v.show("deleted", "Deleted mail", page)
}
