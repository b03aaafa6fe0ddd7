package imapserver

import (
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A followed is one mailbox, or a subscribed name without a mailbox, in a follower.
type followed struct {
	id   mailbox.ID // zero: only a subscribed name
	name string
	statusItems
	events     imapwire.NotifyEvents // requested for this name
	subscribed bool
	// privateSeen means that the user is a guest with a private \Seen.
	privateSeen bool
	noModSeqs   bool // see hidesModSeqs
	due         due
}

// statusItems are the data in STATUS responses.
type statusItems struct {
	uidValidity, messages, unseen uint32
	uidNext                       imap.UID
	modSeq                        mailbox.ModSeq
}

func statusItemsOf(info *mailstore.Info) statusItems {
	return statusItems{info.UIDValidity, info.Counts.Messages, info.Counts.Unseen, info.Counts.UIDNext, info.ModSeq}
}

// due says whether the client must get a STATUS response for a mailbox.
type due uint8

const (
	modSeqDue due = iota + 1 // only HIGHESTMODSEQ has changed: for clients that use mod-sequences
	statusDue                // other items have changed
)

// update replaces the items, unless the new ones are older. On some backends all items have the
// same mod-sequence.
func (k *followed) update(next statusItems) {
	older := next.uidValidity == k.uidValidity && next.modSeq < k.modSeq
	if older || next == k.statusItems {
		return
	}
	messagesChanged := next.uidValidity != k.uidValidity || next.messages != k.messages || next.uidNext != k.uidNext
	wantsMessages := k.events&imapwire.MessageNew != 0
	wantsFlags := k.events&imapwire.FlagChange != 0
	switch {
	case wantsMessages && messagesChanged:
		k.due = statusDue
	case wantsFlags && next.unseen != k.unseen:
		k.due = statusDue
	case wantsFlags && !messagesChanged:
		k.due = max(k.due, modSeqDue)
	}
	k.statusItems = next
}

// writeStatus appends the STATUS response with the items.
func (k *followed) writeStatus(enc *imapwire.Encoder, withModSeq bool) {
	items := imap.StatusOptions{
		NumMessages:   true,
		UIDNext:       true,
		UIDValidity:   true,
		NumUnseen:     true,
		HighestModSeq: withModSeq,
	}
	data := imap.StatusData{
		Mailbox:       k.name,
		NumMessages:   &k.messages,
		UIDNext:       k.uidNext,
		UIDValidity:   k.uidValidity,
		NumUnseen:     &k.unseen,
		HighestModSeq: uint64(k.modSeq),
	}
	if k.noModSeqs {
		data.HighestModSeq = 0 // RFC 7162 §3.1.7
	}
	enc.MailboxStatus(&items, &data)
}

// inherit takes over the items of the mailbox's earlier state if they are newer, and sets due.
func (k *followed) inherit(was *followed) {
	// Events may have updated was while the list was read, so the list counts as one more update.
	fromList := k.statusItems
	k.statusItems = was.statusItems
	k.due = was.due
	k.update(fromList)
	if k.events == 0 {
		k.due = 0 // the user may no longer read the mailbox
	}
}

// compare completes the new state of an account's mailboxes: it takes over items of the old state
// that are newer, and sets the field due. It returns the LIST responses about changed names (RFC
// 5465 §5.4, §5.5), with the attributes in presentNames.
func (f *follower) compare(old, now []followed, presentNames []listed) []imap.ListData {
	changes := newNameChanges(f, old, presentNames)
	unmatched := make(map[mailbox.ID]*followed, len(old))
	for i := range old {
		if !old[i].id.IsZero() {
			unmatched[old[i].id] = &old[i]
		}
	}
	useOldName := onlyRenamed(unmatched, now)
	for i := range now {
		k := &now[i]
		was := unmatched[k.id]
		switch {
		case k.id.IsZero():
			// Without a mailbox, only the subscription can have changed.
		case was == nil, was.name != k.name && !useOldName:
			// A renamed mailbox stays in unmatched, so its old name is reported as deleted.
			changes.createdOrDeleted(k.name)
			if was != nil {
				k.inherit(was)
			}
			replacesAnother := changes.old[k.name] != nil
			if k.events&imapwire.MessageNew != 0 && (k.messages > 0 || replacesAnother) {
				k.due = statusDue
			}
		default:
			delete(unmatched, k.id)
			if k.name != was.name {
				changes.rename(was.name, k.name)
			}
			k.inherit(was)
		}
		if k.subscribed && !changes.wasSubscribed(k.name) {
			changes.add(imapwire.SubscriptionChange, k.name)
		}
	}
	for _, gone := range unmatched {
		changes.createdOrDeleted(gone.name)
	}
	for i := range old {
		if old[i].subscribed && !changes.isSubscribed(old[i].name) {
			changes.add(imapwire.SubscriptionChange, old[i].name)
		}
	}
	return changes.responses()
}

// nameChanges collects the changed names of which a follower's client wants to be told.
type nameChanges struct {
	follower *follower
	old      map[string]*followed
	present  map[string]*listed
	affected map[string]string // the old name of each name to report; empty unless it was renamed
	renamed  map[string]string // from the old name to the new one
}

func newNameChanges(f *follower, old []followed, present []listed) nameChanges {
	n := nameChanges{
		follower: f,
		old:      make(map[string]*followed, len(old)),
		present:  make(map[string]*listed, len(present)),
		affected: make(map[string]string),
		renamed:  make(map[string]string),
	}
	for i := range old {
		n.old[old[i].name] = &old[i]
	}
	for i := range present {
		n.present[present[i].Name] = &present[i]
	}
	return n
}

func (n *nameChanges) wasSubscribed(name string) bool {
	return n.old[name] != nil && n.old[name].subscribed
}

func (n *nameChanges) isSubscribed(name string) bool {
	return n.present[name] != nil && n.present[name].Subscribed
}

// wanted reports whether the client has requested an event for a name.
func (n *nameChanges) wanted(event imapwire.NotifyEvents, name string) bool {
	subscribed := n.wasSubscribed(name) || n.isSubscribed(name)
	return n.follower.requested(name, subscribed)&event != 0
}

func (n *nameChanges) add(event imapwire.NotifyEvents, name string) {
	_, already := n.affected[name]
	if !already && name != "" && n.wanted(event, name) {
		n.affected[name] = ""
	}
}

// createdOrDeleted adds a name, and its parent, which may have gained or lost its only child.
func (n *nameChanges) createdOrDeleted(name string) {
	n.add(imapwire.MailboxName, name)
	n.add(imapwire.MailboxName, parent(name))
}

// rename adds the new name, with the old one for OLDNAME. It adds neither parent: RFC 5465 §5.4
// counts the parent as affected only if a mailbox is created or deleted.
func (n *nameChanges) rename(from, to string) {
	if renamedWithParent(n.renamed, from, to) {
		return
	}
	if n.wanted(imapwire.MailboxName, to) || n.wanted(imapwire.MailboxName, from) {
		n.affected[to] = from
		n.renamed[from] = to
	}
}

// responses returns a LIST response for each affected name, sorted by name.
func (n *nameChanges) responses() []imap.ListData {
	var list []imap.ListData
	for _, name := range slices.Sorted(maps.Keys(n.affected)) {
		now := n.present[name]
		if now == nil {
			now = &listed{Name: name}
		}
		list = append(list, imap.ListData{
			Mailbox: name,
			Delim:   '/',
			OldName: n.affected[name],
			Attrs:   attrs(&imap.ListOptions{ReturnSubscribed: true}, now, true),
		})
	}
	return list
}

// onlyRenamed reports whether the only difference is that one mailbox has got a new name, together with
// the mailboxes below it. With other changes at the same time, OLDNAME could be misunderstood: for
// example if two mailboxes have exchanged their names. now must be sorted by name, so that a parent
// comes before its children.
func onlyRenamed(old map[mailbox.ID]*followed, now []followed) bool {
	var from, to string // the names of the topmost renamed mailbox
	matched := 0
	for i := range now {
		k := &now[i]
		if k.id.IsZero() {
			continue
		}
		was := old[k.id]
		switch {
		case was == nil: // created
			return false
		case was.name == k.name: // unchanged
		case to == "":
			from, to = was.name, k.name
		default:
			child, isBelow := strings.CutPrefix(k.name, to+mailbox.Delimiter)
			if !isBelow || was.name != from+mailbox.Delimiter+child {
				return false
			}
		}
		matched++
	}
	return matched == len(old) // otherwise a mailbox was deleted
}

// parent returns the name one level above a mailbox name, or "".
func parent(name string) string {
	return name[:max(strings.LastIndex(name, mailbox.Delimiter), 0)]
}

// renamedWithParent reports whether a mailbox has its new name from a renamed mailbox above it.
// Then it needs no response of its own (RFC 5465 §5.4).
func renamedWithParent(renamed map[string]string, from, to string) bool {
	return slices.ContainsFunc(mailbox.Parents(from), func(above string) bool {
		moved, ok := renamed[above]
		return ok && to == moved+from[len(above):]
	})
}

// The server need not notify a client of changes that the client itself has made (RFC 5465 §5). So
// the methods below apply its commands to the follower's state, and compare finds no difference.
// The notifier may be nil.

// edit changes the entry of a name, which may be new.
func (n *notifier) edit(name string, change func(*followed)) {
	if n != nil && n.others != nil && n.others.names() {
		n.others.edit(name, change)
	}
}

func (n *notifier) recordCreated(name string, info *mailstore.Info) {
	n.edit(name, func(k *followed) { k.id, k.statusItems = info.ID, statusItemsOf(info) })
}

func (n *notifier) recordDeleted(name string) {
	n.edit(name, func(k *followed) { k.id = mailbox.ID{} })
}

func (n *notifier) recordSubscribed(name string, on bool) {
	n.edit(name, func(k *followed) { k.subscribed = on })
}

func (n *notifier) recordRenamed(from, to string) {
	if n == nil || n.others == nil || from == mailbox.Inbox {
		return // INBOX stays: RENAME makes a new mailbox for its messages
	}
	f := n.others
	f.mu.Lock()
	before := slices.Clone(f.boxes)
	f.mu.Unlock()
	for _, moved := range before {
		inSubtree := moved.name == from || strings.HasPrefix(moved.name, from+mailbox.Delimiter)
		if !inSubtree || moved.id.IsZero() {
			continue
		}
		newName := to + strings.TrimPrefix(moved.name, from)
		n.recordDeleted(moved.name)
		n.edit(newName, func(k *followed) {
			k.id = moved.id
			k.statusItems = moved.statusItems
			k.due = moved.due
		})
	}
}
