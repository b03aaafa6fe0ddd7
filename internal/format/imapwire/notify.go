package imapwire

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// NotifyEvents is a set of events of NOTIFY (RFC 5465 §5).
type NotifyEvents uint16

// The events of NOTIFY.
const (
	MessageNew NotifyEvents = 1 << iota
	MessageExpunge
	FlagChange
	AnnotationChange
	MailboxName
	SubscriptionChange
	MailboxMetadataChange
	ServerMetadataChange
	UnknownEvent // any other name

	// MessageEvents are the events that the selected mailbox can have.
	MessageEvents = MessageNew | MessageExpunge | FlagChange | AnnotationChange
)

// notifyEvents has the names of the events, in the order of their bits.
var notifyEvents = [...]string{"MessageNew", "MessageExpunge", "FlagChange", "AnnotationChange", "MailboxName", "SubscriptionChange",
	"MailboxMetadataChange", "ServerMetadataChange"}

// A NotifyFilter chooses the mailboxes of an EventGroup (RFC 5465 §6).
type NotifyFilter uint8

// The filters of NOTIFY.
const (
	NotifySelected NotifyFilter = iota + 1
	NotifySelectedDelayed
	NotifyInboxes
	NotifyPersonal
	NotifySubscribed
	NotifySubtree
	NotifyMailboxes
)

var notifyFilters = map[string]NotifyFilter{
	"SELECTED":         NotifySelected,
	"SELECTED-DELAYED": NotifySelectedDelayed,
	"INBOXES":          NotifyInboxes,
	"PERSONAL":         NotifyPersonal,
	"SUBSCRIBED":       NotifySubscribed,
	"SUBTREE":          NotifySubtree,
	"MAILBOXES":        NotifyMailboxes,
}

// OfSelected reports whether f chooses the selected mailbox.
func (f NotifyFilter) OfSelected() bool { return f == NotifySelected || f == NotifySelectedDelayed }

// An EventGroup says which events of some mailboxes the client wants to be notified of.
type EventGroup struct {
	Filter    NotifyFilter
	Mailboxes []string     // for NotifySubtree and NotifyMailboxes only
	Events    NotifyEvents // 0: NONE
	// Fetch has the items to send for each new message. It is nil if there are none, and for all
	// mailboxes but the selected one.
	Fetch *FetchItems
}

// A Notify has the arguments of NOTIFY (RFC 5465 §3.1).
type Notify struct {
	Status bool         // the client wants STATUS responses now
	Groups []EventGroup // empty for NOTIFY NONE
}

// Notify reads the arguments of NOTIFY.
func (d *Decoder) Notify() (Notify, error) {
	var n Notify
	d.sp()
	if d.word("NONE") {
		return n, d.End()
	}
	if !d.word("SET") {
		d.syntax("expected SET or NONE")
	}
	d.sp()
	if d.peek() != '(' {
		n.Status = d.word("STATUS")
		if !n.Status {
			d.syntax("expected STATUS or a group of events")
		}
		d.sp()
	}
	selected := false
	d.items(func() {
		g := d.eventGroup()
		if selected && g.Filter.OfSelected() {
			d.syntax("only one group can be for the selected mailbox") // RFC 5465 §6.1
		}
		selected = selected || g.Filter.OfSelected()
		n.Groups = append(n.Groups, g)
	})
	return n, d.End()
}

// eventGroup reads one group: a filter and its events, in parentheses.
func (d *Decoder) eventGroup() EventGroup {
	d.expect('(')
	g := EventGroup{Filter: notifyFilters[d.keyword()]}
	if g.Filter == 0 {
		d.syntax("unknown group of mailboxes")
	}
	d.sp()
	if g.Filter == NotifySubtree || g.Filter == NotifyMailboxes {
		g.Mailboxes = d.mailboxes()
		d.sp()
	}
	if d.peek() == '(' {
		d.list(false, func() { d.notifyEvent(&g) })
	} else if !d.word("NONE") {
		d.syntax("expected a list of events or NONE")
	}
	const numbers = MessageNew | MessageExpunge
	switch { // RFC 5465 §5, §8
	case g.Events&MessageEvents != 0 && g.Events&numbers != numbers:
		d.syntax("events of messages need both MessageNew and MessageExpunge")
	case g.Filter.OfSelected() && g.Events&^(MessageEvents|UnknownEvent) != 0:
		d.syntax("only events of messages are possible for the selected mailbox")
	case !g.Filter.OfSelected() && g.Fetch != nil:
		d.syntax("FETCH items are possible only for the selected mailbox")
	}
	d.expect(')')
	return g
}

// mailboxes reads a mailbox name, or a list of names.
func (d *Decoder) mailboxes() (names []string) {
	d.itemOrList(func() { names = append(names, d.mailbox()) })
	return names
}

// notifyEvent reads one event and adds it to g.
func (d *Decoder) notifyEvent(g *EventGroup) {
	name := d.keyword()
	event := UnknownEvent
	for i, known := range notifyEvents {
		if strings.EqualFold(name, known) {
			event = 1 << i
		}
	}
	g.Events |= event
	start := d.pos
	if event != MessageNew || !d.more() || d.peek() != '(' {
		d.pos = start
		return
	}
	if g.Fetch == nil {
		g.Fetch = new(FetchItems)
	}
	d.list(false, func() { d.fetchItem(g.Fetch, false) })
}

// String returns the names of the events, separated by spaces.
func (e NotifyEvents) String() string {
	var names []string
	for i, name := range notifyEvents {
		if e&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// Names reports whether g.Mailboxes, which must be sorted, has this name.
func (g *EventGroup) Names(name string) bool {
	_, found := slices.BinarySearch(g.Mailboxes, name)
	return found
}

// MetadataChanged appends a whole METADATA response with the names of changed entries (RFC 5464
// §4.4.2). An empty mailbox means the server.
func (e *Encoder) MetadataChanged(mailbox string, entries []string) {
	e.mailboxWords("* METADATA ", mailbox, entries...)
}

// NoAccess is the attribute of a mailbox that a client wants to follow, but may not read (RFC 5465
// §3.1).
const NoAccess imap.MailboxAttr = `\NoAccess`
