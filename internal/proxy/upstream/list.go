package upstream

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// statusBatch is the number of STATUS commands sent to a server in one write.
const statusBatch = 32

// A listing collects the answers to LIST, LSUB and STATUS. Its maps are keyed by the server's
// names.
type listing struct {
	store      *Store
	session    *session
	counts     bool   // with message counts, not only names
	prefix     string // of the wanted names; only without counts
	list, lsub imapclient.List
	attrs      map[string][]imap.MailboxAttr // of selectable mailboxes
	status     map[string]*imapclient.StatusData
	known      map[string]*box // before the listing
	gone       []*box          // known mailboxes that were not found under their names
	missing    []string        // names whose STATUS says that there is no such mailbox
	skipped    int             // number of names that clients cannot use
}

// List implements mailstore.Mailboxes. Of the names that cannot be selected it returns the empty
// folders, since the others follow from the names below them. If it must omit a name that clients
// cannot use, they get an ALERT.
//
// If the server has no LIST-STATUS, List asks for the STATUS of each mailbox.
// If the server refuses a STATUS, List returns the last known counts of that mailbox.
func (s *Store) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return s.list(ctx, account, listOptions{counts: true})
}

// Names is List without counts. It sends only LIST and LSUB, because some providers throttle
// users who ask for the STATUS of each mailbox.
func (s *Store) Names(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return s.list(ctx, account, listOptions{})
}

// NamesWithPrefix implements mailstore.Backend.
func (r remote) NamesWithPrefix(ctx context.Context, prefix string) ([]mailstore.Info, error) {
	return r.store.list(r.context(ctx), r.id, listOptions{prefix: portablePrefix(prefix)})
}

// MayLackModSeqs implements mailstore.Backend.
func (r remote) MayLackModSeqs() bool {
	if r.session == nil {
		return false
	}
	for _, b := range r.store.knownBoxes(r.session) {
		if r.session.info(b, b.status.Load()).NoModSeqs {
			return true
		}
	}
	return false
}

// portablePrefix returns the start of prefix that is the same in the server's names: ASCII letters
// and digits. It is empty if INBOX may begin with it, which servers spell in different ways.
func portablePrefix(prefix string) string {
	isOther := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	if end := strings.IndexFunc(prefix, isOther); end >= 0 {
		prefix = prefix[:end]
	}
	if strings.HasPrefix(mailbox.Inbox, strings.ToUpper(prefix)) {
		return ""
	}
	return prefix
}

// listOptions select the content of a listing.
type listOptions struct {
	counts bool   // also ask for the status of each mailbox
	prefix string // of the names; empty for all
}

func (s *Store) list(ctx context.Context, account mailbox.AccountID, o listOptions) ([]mailstore.Info, error) {
	const op = "list mailboxes"
	sess := s.session(ctx, account)
	if sess == nil {
		return nil, s.noUser(ctx)
	}
	var l *listing
	err := sess.Run(ctx, connpool.Need{Lists: true}, func(c *imapclient.Conn) error {
		l = &listing{store: s, session: sess, known: s.knownBoxes(sess), counts: o.counts, prefix: o.prefix}
		return l.ask(ctx, c)
	})
	if err != nil {
		return nil, Fault(op, err, false)
	}
	infos := s.infos(l)
	for _, b := range l.gone { // except those found under another name
		s.forget(b, mailbox.EventDeleted)
	}
	if l.skipped > 0 {
		const text = "the server has mailboxes whose names cannot be shown"
		sess.Credential.Alerts().Add(text)
		if due, _ := sess.server.lines.Due(text); due {
			s.o.Log.Warn().Str("user", sess.Name()).Int("names", l.skipped).Msg(text)
		}
	}
	return infos, nil
}

// ask asks for names, subscriptions and, if counts are wanted, the status of each mailbox.
func (l *listing) ask(ctx context.Context, c *imapclient.Conn) error {
	sess := l.session
	if l.counts && sess.can(imap.CapListStatus) {
		l.list.Status = sess.statusItems()
		if err := imapclient.IgnoreRefusal(c.Do(ctx, l.store.beforeStatus(ctx, sess, c, c.Selected().Name)...)); err != nil {
			return err
		}
	}
	if sess.can(imap.CapListExtended) && sess.can(imap.CapSpecialUse) {
		l.list.Return = []string{"SPECIAL-USE"}
	}
	l.lsub.LSub = true
	if l.prefix != "" {
		l.list.Patterns = []string{l.prefix + "*"}
		l.lsub.Patterns = l.list.Patterns
	}
	if err := c.ListAll(ctx, &l.list, &l.lsub); err != nil {
		return err
	}
	if l.list.Truncated || l.lsub.Truncated {
		return &mailbox.Error{Kind: mailbox.Limit, Op: "list mailboxes", Text: "there are too many mailboxes"}
	}
	for _, entries := range [][]imapclient.Entry{l.list.Entries, l.lsub.Entries} {
		for i := range entries {
			e, delimiter := &entries[i], cmp.Or(sess.delimiter, mailbox.Delimiter)
			if !e.Selectable() { // some servers end the name of a folder with the delimiter
				e.Name = strings.TrimSuffix(e.Name, delimiter)
			}
			e.Name = imapclient.FillLevels(e.Name, delimiter)
		}
	}
	if l.prefix == "" {
		sess.noteSpellings(l.list.Entries)
	}
	l.skipped = l.list.Unreadable
	l.attrs, l.status = map[string][]imap.MailboxAttr{}, map[string]*imapclient.StatusData{}
	var missing []string
	for _, e := range l.list.Entries {
		if l.skip(e) {
			continue
		}
		l.attrs[e.Name] = e.Attrs
		if e.Status != nil && e.Status.UIDValidity != 0 {
			l.status[e.Name] = e.Status
		} else {
			missing = append(missing, e.Name)
		}
	}
	if !l.counts {
		return nil
	}
	// A known mailbox that is not listed may be hidden or deleted. Its STATUS shows whether it
	// still exists.
	for name := range l.known {
		if _, ok := l.attrs[name]; !ok {
			missing = append(missing, name)
		}
	}
	return l.askAll(ctx, c, missing)
}

// newStatusListing returns a listing that is only used for askAll, with root and names below it.
func (s *Store) newStatusListing(sess *session, root string) *listing {
	return &listing{store: s, session: sess, known: s.knownTree(sess, root), status: map[string]*imapclient.StatusData{}}
}

// askAll asks for the status of any number of mailboxes.
func (l *listing) askAll(ctx context.Context, c *imapclient.Conn, names []string) error {
	for batch := range slices.Chunk(names, statusBatch) {
		if more, err := l.askStatus(ctx, c, batch); err != nil || !more {
			return err
		}
	}
	return nil
}

// skip reports whether clients cannot use the entry as a mailbox.
func (l *listing) skip(e imapclient.Entry) bool {
	if _, twice := l.attrs[e.Name]; twice || !e.Selectable() {
		return true
	}
	name, ok := l.session.validLocalName(e.Name)
	if !ok || l.session.serverName(name) != e.Name {
		l.skipped++
		return true
	}
	return false
}

// askStatus asks for the status of some mailboxes. If the server throttles the user, the result
// more is false. Then do not ask for further mailboxes.
func (l *listing) askStatus(ctx context.Context, c *imapclient.Conn, names []string) (more bool, err error) {
	list := make([]imapclient.Status, len(names))
	cmds := make([]imapclient.Command, len(names))
	for i, name := range names {
		list[i] = imapclient.Status{Mailbox: name, Items: l.session.statusItems()}
		cmds[i] = &list[i]
	}
	if err := imapclient.IgnoreRefusal(c.Do(ctx, append(l.store.beforeStatus(ctx, l.session, c, names...), cmds...)...)); err != nil {
		return false, err
	}
	more = true
	for i := range list {
		st := &list[i]
		if imapclient.ReasonOf(st.Err) == refusal.Throttled {
			more = false
		}
		if st.Err == nil && st.Data.UIDValidity == 0 && more {
			if err := imapclient.IgnoreRefusal(statusByExamine(ctx, c, st)); err != nil {
				return false, err
			}
		}
		switch {
		case st.Err == nil && st.Data.UIDValidity == 0: // EXAMINE was refused
		case st.Err == nil:
			l.status[st.Mailbox] = &st.Data
		case mailbox.KindOf(boxFault("find mailbox", st.Mailbox, st.Err)) == mailbox.NonExistent:
			delete(l.attrs, st.Mailbox)
			l.missing = append(l.missing, st.Mailbox)
			if b := l.known[st.Mailbox]; b != nil {
				l.gone = append(l.gone, b)
			}
		}
	}
	return more, nil
}

// infos records the listed mailboxes and returns them sorted by name.
func (s *Store) infos(l *listing) []mailstore.Info {
	byName := map[string]mailstore.Info{}
	ids := map[mailbox.ID]bool{}
	for _, name := range slices.Sorted(maps.Keys(l.attrs)) {
		st, known := l.status[name], l.known[name]
		if st == nil && known != nil {
			st = known.status.Load()
		}
		if st == nil { // STATUS was not sent, or refused
			info := mailstore.Info{
				ID:         boxID(l.session.server.o.Name, l.session.Name(), "", name, 0),
				Account:    l.session.id,
				Name:       toLocalName(name, l.session.delimiter),
				SpecialUse: specialUses(l.attrs[name]),
			}
			byName[info.Name] = info
			continue
		}
		// A server may list one mailbox under two names.
		id := l.session.boxID(name, st)
		if ids[id] {
			continue
		}
		ids[id] = true
		if b := s.learn(l.session, name, st); b != nil {
			info := l.session.info(b, st)
			info.SpecialUse = specialUses(l.attrs[name])
			byName[info.Name] = info
		}
	}
	for _, name := range l.emptyFolders() {
		if _, isMailbox := byName[name]; !isMailbox {
			byName[name] = mailstore.Info{Account: l.session.id, Name: name, NoSelect: true}
		}
	}
	for _, name := range l.subscriptions() {
		info := byName[name] // the mailbox need not exist
		info.Account, info.Name, info.Subscribed = l.session.id, name, true
		byName[name] = info
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b mailstore.Info) int { return cmp.Compare(a.Name, b.Name) })
}

// subscriptions returns the subscribed names, as clients write them. LSUB may also list their
// unsubscribed parents, with \Noselect (RFC 3501 §6.3.9); Courier does.
func (l *listing) subscriptions() []string {
	var names []string
	isParent, noSelect := map[string]bool{}, map[string]bool{}
	for _, e := range l.lsub.Entries {
		name, ok := l.session.validLocalName(e.Name)
		if !ok {
			continue
		}
		names = append(names, name)
		noSelect[name] = !e.Selectable()
		for _, parent := range mailbox.Parents(name) {
			isParent[parent] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return isParent[name] && noSelect[name] })
}

// emptyFolders returns the existing names with \Noselect that have no name below them, as clients
// write them.
func (l *listing) emptyFolders() []string {
	var folders []string
	for _, e := range l.list.Entries {
		if e.Selectable() || hasAttr(e.Attrs, imap.MailboxAttrNonExistent) {
			continue
		}
		if name, ok := l.session.validLocalName(e.Name); ok {
			folders = append(folders, name)
		}
	}
	if len(folders) == 0 {
		return nil
	}
	isParent := map[string]bool{}
	for _, e := range l.list.Entries {
		name, ok := l.session.validLocalName(e.Name)
		if !ok || hasAttr(e.Attrs, imap.MailboxAttrNonExistent) {
			continue
		}
		for _, parent := range mailbox.Parents(name) {
			isParent[parent] = true
		}
	}
	return slices.DeleteFunc(folders, func(name string) bool { return isParent[name] })
}

// hasAttr compares attributes regardless of case.
func hasAttr(attrs []imap.MailboxAttr, attr imap.MailboxAttr) bool {
	return slices.ContainsFunc(attrs, func(a imap.MailboxAttr) bool { return strings.EqualFold(string(a), string(attr)) })
}

// specialUses returns the special-use attributes (RFC 6154 §2) and \Important. Servers may write
// them in upper or lower case; the result has the spelling of package imap.
func specialUses(attrs []imap.MailboxAttr) []imap.MailboxAttr {
	var uses []imap.MailboxAttr
	for _, use := range []imap.MailboxAttr{imap.MailboxAttrAll, imap.MailboxAttrArchive, imap.MailboxAttrDrafts, imap.MailboxAttrFlagged,
		imap.MailboxAttrJunk, imap.MailboxAttrSent, imap.MailboxAttrTrash, imap.MailboxAttrImportant} {
		if hasAttr(attrs, use) {
			uses = append(uses, use)
		}
	}
	return uses
}
