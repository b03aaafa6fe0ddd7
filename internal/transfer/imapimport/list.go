package imapimport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A folder is a mailbox on the remote server.
type folder struct {
	name       string   // remote name
	delimiter  string   // hierarchy delimiter; may be empty
	levels     []string // levels of the name, without the namespace's prefix
	attrs      []imap.MailboxAttr
	subscribed bool
	status     *imapclient.StatusData // nil: STATUS failed
}

func (f *folder) has(attr imap.MailboxAttr) bool {
	return slices.ContainsFunc(f.attrs, func(a imap.MailboxAttr) bool { return strings.EqualFold(string(a), string(attr)) })
}

// isView reports whether the folder claims to show only messages of other folders (RFC 6154 §2).
func (f *folder) isView() bool {
	return f.has(imap.MailboxAttrFlagged) || f.has(imap.MailboxAttrImportant) || f.has(imap.MailboxAttrAll)
}

// path returns the names of the folder and of all its parents.
func (f *folder) path() []string {
	list := []string{f.name}
	for i := len(f.name) - 1; i > 0 && f.delimiter != ""; i-- {
		if f.name[i:i+1] == f.delimiter {
			list = append(list, f.name[:i])
		}
	}
	return list
}

// A listing has the mailboxes of a remote account.
type listing struct {
	folders []folder
	// foreign has the names of mailboxes that belong to other users. They are not imported.
	foreign []string
	// unread is the number of responses that could not be parsed. Each of them may have described a
	// folder.
	unread    int
	hasStatus bool // LIST has returned the STATUS of the folders
}

// statusItems returns the STATUS items with which the import notices changes of a mailbox.
func statusItems(c *imapclient.Conn) imapclient.StatusItems {
	items := imapclient.StatusMessages | imapclient.StatusUIDNext | imapclient.StatusUIDValidity | imapclient.StatusUnseen
	if condstore(c) {
		items |= imapclient.StatusHighestModSeq
	}
	return items
}

func condstore(c *imapclient.Conn) bool {
	return c.Caps().Has(imap.CapCondStore) || c.Caps().Has(imap.CapQResync)
}

// list requests all folders, with their STATUS if the same command can return it.
func list(ctx context.Context, c *imapclient.Conn) (*listing, error) {
	caps := c.Caps()
	all := imapclient.List{}
	extended := caps.Has(imap.CapListExtended)
	if extended {
		all.Return = []string{"SUBSCRIBED"}
		if caps.Has(imap.CapSpecialUse) {
			all.Return = append(all.Return, "SPECIAL-USE")
		}
		if caps.Has(imap.CapListStatus) {
			all.Status = statusItems(c)
		}
	}
	subscribed := imapclient.List{LSub: true}
	lsub := &subscribed
	if extended {
		lsub = nil
	}
	err := c.ListAll(ctx, &all, lsub)
	if err == nil && extended && all.Return == nil { // the server has refused its own extension
		err = imapclient.IgnoreRefusal(c.Do(ctx, &subscribed))
	}
	if err != nil {
		return nil, err
	}
	if all.Truncated || subscribed.Truncated {
		return nil, fmt.Errorf("the list of mailboxes is too long")
	}
	l := &listing{unread: all.Unreadable, hasStatus: all.Status != 0}
	for _, e := range all.Entries {
		f := folder{name: e.Name, delimiter: e.Delimiter, attrs: e.Attrs, status: e.Status}
		f.subscribed = f.has(imap.MailboxAttrSubscribed) ||
			slices.ContainsFunc(subscribed.Entries, func(s imapclient.Entry) bool { return s.Name == e.Name })
		if !e.Selectable() {
			continue
		}
		prefix, personal := home(c.Namespaces(), e.Name)
		if !personal {
			l.foreign = append(l.foreign, e.Name)
			continue
		}
		f.levels = split(e.Name, prefix, e.Delimiter)
		l.folders = append(l.folders, f)
	}
	return l, nil
}

// atOnce is the number of STATUS commands that are sent together.
const atOnce = 20

// askStatus requests the STATUS of each folder. It ignores errors, even the end of the connection:
// STATUS only saves work, and the later import of a broken folder reports the error.
func (l *listing) askStatus(ctx context.Context, c *imapclient.Conn) {
	if l.hasStatus {
		return
	}
	for some := range slices.Chunk(l.folders, atOnce) {
		cmds, asked := make([]imapclient.Command, len(some)), make([]imapclient.Status, len(some))
		for i := range some {
			asked[i] = imapclient.Status{Mailbox: some[i].name, Items: statusItems(c)}
			cmds[i] = &asked[i]
		}
		_ = c.Do(ctx, cmds...) // each command has its own result
		for i := range some {
			if asked[i].Err == nil {
				some[i].status = &asked[i].Data
			}
		}
	}
}
