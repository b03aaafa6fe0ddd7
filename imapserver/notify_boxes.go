package imapserver

import (
	"maps"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// A followed is one mailbox, or a subscribed name without a mailbox, in a follower.
type followed struct {
	id   mailbox.ID // zero: only a subscribed name
	name string
	figures
	events     wire.NotifyEvents // requested for this name
	subscribed bool
	// privateSeen means that the user is a guest with a private \Seen.
	privateSeen bool
	noModSeqs   bool // see hidesModSeqs
	due         due
}

// figures are the data in STATUS responses.
type figures struct {
	uidValidity, messages, unseen uint32
	uidNext                       imap.UID
	modSeq                        mailbox.ModSeq
}

func figuresOf(info *mailstore.Info) figures {
	return figures{info.UIDValidity, info.Counts.Messages, info.Counts.Unseen, info.Counts.UIDNext, info.ModSeq}
}

// due says whether the client must get a STATUS response for a mailbox.
type due uint8

const (
	modSeqDue  due = iota + 1 // only HIGHESTMODSEQ has changed: for clients that use mod-sequences
	figuresDue                // other figures have changed
)

// update replaces the figures, unless the new ones are older. On some upstreams all figures have the
// same mod-sequence.
func (k *followed) update(n figures) {
	numbers := n.uidValidity != k.uidValidity || n.messages != k.messages || n.uidNext != k.uidNext
	switch {
	case n == k.figures, n.uidValidity == k.uidValidity && n.modSeq < k.modSeq:
		return
	case numbers && k.events&wire.MessageNew != 0, n.unseen != k.unseen && k.events&wire.FlagChange != 0:
		k.due = figuresDue
	case !numbers && k.events&wire.FlagChange != 0:
		k.due = max(k.due, modSeqDue)
	}
	k.figures = n
}

// writeStatus appends the STATUS response with the figures.
func (k *followed) writeStatus(enc *wire.Encoder, withModSeq bool) {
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

// inherit takes over the figures of the mailbox's earlier state if they are newer, and sets due.
func (k *followed) inherit(was *followed) {
	latest := k.figures
	k.figures, k.due = was.figures, was.due
	k.update(latest)
	if k.events == 0 {
		k.due = 0 // the user may no longer read the mailbox
	}
}

// compare completes the new state of an account's mailboxes: it takes over figures of the old state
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
	traceable := onlyRenamed(unmatched, now)
	for i := range now {
		k := &now[i]
		was := unmatched[k.id]
		switch {
		case k.id.IsZero():
		case was == nil, was.name != k.name && !traceable: // the latter is reported as deleted and created
			changes.createdOrDeleted(k.name)
			replacesAnother := changes.old[k.name] != nil
			if k.events&wire.MessageNew != 0 && (k.messages > 0 || replacesAnother) {
				k.due = figuresDue
			}
		default:
			delete(unmatched, k.id)
			if k.name != was.name {
				changes.rename(was.name, k.name)
			}
			k.inherit(was)
		}
		if k.subscribed && !changes.wasSubscribed(k.name) {
			changes.add(wire.SubscriptionChange, k.name)
		}
	}
	for _, gone := range unmatched {
		changes.createdOrDeleted(gone.name)
	}
	for i := range old {
		if old[i].subscribed && !changes.isSubscribed(old[i].name) {
			changes.add(wire.SubscriptionChange, old[i].name)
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
func (n *nameChanges) wanted(event wire.NotifyEvents, name string) bool {
	subscribed := n.wasSubscribed(name) || n.isSubscribed(name)
	return n.follower.requested(name, subscribed)&event != 0
}

func (n *nameChanges) add(event wire.NotifyEvents, name string) {
	_, already := n.affected[name]
	if !already && name != "" && n.wanted(event, name) {
		n.affected[name] = ""
	}
}

// createdOrDeleted adds a name, and its parent, which may have gained or lost its only child.
func (n *nameChanges) createdOrDeleted(name string) {
	n.add(wire.MailboxName, name)
	n.add(wire.MailboxName, parent(name))
}

func (n *nameChanges) rename(from, to string) {
	if withParent(n.renamed, from, to) {
		return
	}
	if n.wanted(wire.MailboxName, to) || n.wanted(wire.MailboxName, from) {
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
			now = &listed{Info: mailstore.Info{Name: name}}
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
// example if two mailboxes have exchanged their names.
func onlyRenamed(old map[mailbox.ID]*followed, now []followed) bool {
	from, to, kept := "", "", 0
	for i := range now {
		k := &now[i]
		if k.id.IsZero() {
			continue
		}
		was := old[k.id]
		switch {
		case was == nil:
			return false
		case was.name == k.name:
		case to == "":
			from, to = was.name, k.name
		case !strings.HasPrefix(k.name, to+mailbox.Delimiter) || was.name != from+k.name[len(to):]:
			return false
		}
		kept++
	}
	return kept == len(old)
}

// parent returns the name one level above a mailbox name, or "".
func parent(name string) string {
	return name[:max(strings.LastIndex(name, mailbox.Delimiter), 0)]
}

// withParent reports whether a mailbox has its new name because a mailbox above it was renamed.
// Then it needs no response of its own (RFC 5465 §5.4).
func withParent(renamed map[string]string, from, to string) bool {
	return slices.ContainsFunc(mailbox.Parents(from), func(above string) bool {
		moved, ok := renamed[above]
		return ok && to == moved+from[len(above):]
	})
}

// The server need not notify a client of changes that the client itself has made (RFC 5465 §5). So
// the methods in this file record the changes that its commands make to mailbox names.

// edit changes the entry of a name, which may be new.
func (c *conn) edit(name string, change func(*followed)) {
	if c.notifier != nil && c.notifier.others != nil && c.notifier.others.names() {
		c.notifier.others.edit(name, change)
	}
}

func (c *conn) hasCreated(name string, info *mailstore.Info) {
	c.edit(name, func(k *followed) { k.id, k.figures = info.ID, figuresOf(info) })
}

func (c *conn) hasDeleted(name string) { c.edit(name, func(k *followed) { k.id = mailbox.ID{} }) }

func (c *conn) hasSubscribed(name string, on bool) {
	c.edit(name, func(k *followed) { k.subscribed = on })
}

func (c *conn) hasRenamed(from, to string) {
	if c.notifier == nil || c.notifier.others == nil || from == mailbox.Inbox {
		return // INBOX stays: RENAME makes a new mailbox for its messages
	}
	f := c.notifier.others
	f.mu.Lock()
	before := slices.Clone(f.boxes)
	f.mu.Unlock()
	for _, moved := range before {
		below, ok := strings.CutPrefix(moved.name, from)
		if !ok || below != "" && below[0] != mailbox.Delimiter[0] || moved.id.IsZero() {
			continue
		}
		c.hasDeleted(moved.name)
		c.edit(to+below, func(k *followed) { k.id, k.figures, k.due = moved.id, moved.figures, moved.due })
	}
}
