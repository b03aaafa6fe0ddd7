package console

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deletedPage is the content of the page with messages that can be restored.
type deletedPage struct {
	User, Search string
	Folders      []deletedFolder
	Existing     []deletedFolder // mailboxes that still exist, with the number of their deleted messages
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
		i := slices.IndexFunc(list, func(f deletedFolder) bool { return strings.HasPrefix(k.Name, f.Name+"/") })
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

// owner returns the user whose deleted mail the page is about. Only administrators can name
// somebody else.
func (v *visit) owner() string {
	if name := v.query("name"); name != "" && v.admin {
		return name
	}
	return v.user.Name
}

// deletedKeys returns the keys of SEARCH for the page's search.
func (v *visit) deletedKeys() string {
	if v.query("search") == "" {
		return "ALL"
	}
	return searchKeys(v.query("search"))
}

func (v *visit) deleted() error {
	page := deletedPage{User: v.owner(), Search: v.query("search")}
	var err error
	page.foundMail, err = v.find(admin.MailWork{Do: admin.MailRestore, DryRun: true, User: page.User, Keys: v.deletedKeys()})
	if err != nil {
		return err
	}
	if page.Search == "" {
		u, err := v.findUser(v.r, page.User)
		if err != nil {
			return err
		}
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

// restore restores the chosen messages, those of a folder, or all that a search finds. It needs no
// confirmation, because the user can delete them again.
func (v *visit) restore() error {
	user := v.owner()
	keys := make(map[string]string) // by mailbox
	for _, choice := range v.r.PostForm["message"] {
		box, uid, _ := strings.Cut(choice, " ")
		_, err := mailbox.ParseID(box)
		if n, bad := strconv.ParseUint(uid, 10, 32); err != nil || bad != nil || n == 0 {
			return refuse(mailbox.Cannot, "the form refers to a message that does not exist")
		}
		if keys[box] == "" {
			keys[box] = "UID " + uid
		} else {
			keys[box] += "," + uid
		}
	}
	for _, box := range v.r.PostForm["folder"] {
		keys[box] = "ALL"
	}
	if v.field("all") != "" {
		keys = map[string]string{"": v.deletedKeys()} // in all mailboxes
	}
	back := "/deleted?" + url.Values{"name": {user}}.Encode()
	if len(keys) == 0 {
		v.refuseForm("restore", refuse(mailbox.Cannot, "please choose at least one message"))
		return v.deleted()
	}
	restored := 0
	var into []string // names of mailboxes
	var failed error
	for box, which := range keys {
		err := v.o.Mail.WorkOnMail(v.r.Context(), admin.MailWork{Do: admin.MailRestore, User: user, BoxID: box, Keys: which},
			func(r admin.MailReport) {
				if r.Count > 0 && !slices.Contains(into, r.Mailbox) {
					into = append(into, r.Mailbox)
				}
				restored += r.Count
				if r.Error != "" {
					failed = errors.New(r.Error)
				}
			})
		failed = cmp.Or(err, failed)
	}
	v.audit("mail restore", user, failed)
	result := notice{Text: "Restored: " + plural(restored, "message")}
	if len(into) > 0 { // often the trash, where users would not look
		slices.Sort(into)
		result.Text += ", to " + strings.Join(into, ", ")
	}
	result.Text += "."
	if failed != nil { // the cause may have internal details
		v.o.Log.Warn().Err(failed).Str("user", user).Msg("the console could not restore all chosen messages")
		result = notice{result.Text + " The others could not be restored. Is there enough room in the quota?", true}
	}
	return v.back(back, result)
}
