package imapserver

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// A follower follows the mailboxes that a user can see, for one client that has requested events of
// them by NOTIFY. It needs one listener for all mailboxes. It stores no events, but the present
// state of each mailbox. So it cannot overflow, and lost events only delay a notification: the list
// of mailboxes is then read again and compared.
type follower struct {
	account      mailbox.AccountID
	groups       []imapwire.EventGroup
	wanted       imapwire.NotifyEvents // the events of all groups together
	wake         func()                // wakes the connection
	listener     eventbus.Listener
	registration *eventbus.Registration
	owners       []sharing.Owner // the other users to whose accounts f listens
	foreign      []string        // prefixes of the names of other users' mailboxes
	rights       *sharing.Table  // the rights on them that the connection knows
	// poll reads the list of mailboxes again after pollInterval, if they are on a backend, which
	// does not report subscriptions and metadata. Otherwise it is nil.
	poll         *time.Timer
	pollInterval time.Duration
	stopWatching func() // see watchUpstream; may be nil
	throttle     listingThrottle

	mu      sync.Mutex
	stale   bool            // the list of mailboxes must be read again
	reading bool            // the list is being read
	boxes   []followed      // sorted by name; only the owner of the connection adds and removes elements
	entries []metadataEntry // empty unless events of METADATA are requested
	unsure  bool            // any of the entries may have changed
	// staleNames have changed, and must be read again even if stale is false. See notify_names.go.
	staleNames []string
	// reported has the mailboxes on a backend whose counts must be read again.
	reported map[string]bool
	// onUpstream means that the store reports the mailboxes that have changed.
	onUpstream bool
	// renamed means that a mailbox was renamed after the last listing had begun.
	renamed bool
}

// newFollower returns a follower without mailboxes.
func newFollower(account mailbox.AccountID, groups []imapwire.EventGroup, wake func()) *follower {
	f := &follower{account: account, groups: groups, wake: wake, reading: true}
	for i := range groups {
		f.wanted |= groups[i].Events
	}
	f.listener = eventbus.Listener{
		Name:     "notify",
		Scope:    eventbus.Account,
		Delivery: eventbus.Sync,
		Handle:   f.handle,
		Lost:     f.lost,
	}
	return f
}

// stop ends the notifications.
func (f *follower) stop() {
	f.registration.Close()
	f.throttle.stop()
	if f.poll != nil {
		f.poll.Stop()
	}
	if f.stopWatching != nil {
		f.stopWatching()
	}
}

// names reports whether the client has requested events of mailbox names.
func (f *follower) names() bool {
	return f.wanted&(imapwire.MailboxName|imapwire.SubscriptionChange) != 0
}

// requested returns the events that the client has requested for a name. If several groups choose
// the name, their events add up (RFC 5465 §6).
func (f *follower) requested(name string, subscribed bool) (events imapwire.NotifyEvents) {
	for i := range f.groups {
		g := &f.groups[i]
		chosen := false
		switch g.Filter {
		case imapwire.NotifyPersonal, imapwire.NotifyInboxes: // mail can be delivered to any mailbox
			chosen = f.personal(name)
		case imapwire.NotifySubscribed:
			chosen = subscribed
		case imapwire.NotifySubtree:
			chosen = g.Names(name) || slices.ContainsFunc(mailbox.Parents(name), g.Names)
		case imapwire.NotifyMailboxes:
			chosen = g.Names(name)
		}
		if chosen {
			events |= g.Events
		}
	}
	return events
}

// load returns the mailboxes and subscribed names that f must know. The function readable reports
// whether the user may read a mailbox.
func (f *follower) load(names []listed, readable func(*mailstore.Info) bool) []followed {
	var list []followed
	for i := range names {
		n := &names[i]
		f.learnNamespace(&n.Info)
		events := f.requested(n.Name, n.Subscribed)
		if !readable(&n.Info) || f.refused(&n.Info) {
			events = 0
		}
		if f.names() && (n.Subscribed || !n.ID.IsZero()) || events != 0 && !n.ID.IsZero() {
			list = append(list, followed{
				id:          n.ID,
				name:        n.Name,
				subscribed:  n.Subscribed,
				events:      events,
				statusItems: statusItemsOf(&n.Info),
				privateSeen: n.PrivateSeen && n.Account != f.account,
				noModSeqs:   hidesModSeqs(&n.Info),
			})
		}
	}
	return slices.Clone(list) // frees the unused capacity
}

// handle handles events of the account.
func (f *follower) handle(events []mailbox.Event) error {
	f.mu.Lock()
	news := false
	for i := range events {
		switch e := &events[i]; e.Kind {
		case mailbox.EventChanged:
			news = f.changed(e.Change) || news
		case mailbox.EventCreated, mailbox.EventDeleted:
			f.expireName(e)
			news = true
		case mailbox.EventSubscribed, mailbox.EventUnsubscribed:
			if f.poll != nil || e.Account == f.account { // an owner's subscriptions do not concern guests
				f.expireName(e)
				news = true
			}
		case mailbox.EventRenamed:
			f.renamed = true
			f.stale, news = true, true
		case mailbox.EventUIDValidityChanged:
			f.stale, news = true, true
		case mailbox.EventACLChanged:
			// No STATUS is sent before the listing, in which the node usually learns of a revoked right.
			if e.Account != f.account || e.Mailbox.IsZero() { // an owner's rights never change
				f.stale, news = true, true
			}
		case mailbox.EventMetadataChanged:
			news = f.entriesChanged(e) || news
		}
	}
	f.mu.Unlock()
	if news {
		f.wake()
	}
	return nil
}

// changed handles a Change. It reports whether there may be something to tell the client.
func (f *follower) changed(c *mailbox.Change) bool {
	if f.onUpstream {
		return false // another credential may have found it; see watchUpstream
	}
	k := f.find(c.Mailbox)
	if k == nil {
		f.stale = f.stale || f.reading // the mailbox may be new, and the list being read too old
		return false
	}
	if !concerns(c, f.account) {
		return false
	}
	if c.Counts.UIDNext == 0 || k.privateSeen || c.Truncated && c.Account != f.account {
		// The counts are missing or are those of the owner, or \Seen may now be private.
		f.stale = f.stale || c.ModSeq > k.modSeq
		return f.stale
	}
	modSeq := c.ModSeq
	if f.poll != nil && k.modSeq <= 1 {
		modSeq = k.modSeq // the list of mailboxes has no mod-sequence with which this one could be compared
	}
	k.update(statusItems{k.uidValidity, c.Counts.Messages, c.Counts.Unseen, c.Counts.UIDNext, modSeq})
	return k.due != 0
}

// find returns the entry of a mailbox, or nil. The caller holds mu.
func (f *follower) find(id mailbox.ID) *followed {
	for i := range f.boxes {
		if f.boxes[i].id == id {
			return &f.boxes[i]
		}
	}
	return nil
}

// indexOf returns the position that a name has in boxes, or would have. The caller holds mu.
func (f *follower) indexOf(name string) (i int, found bool) {
	return slices.BinarySearchFunc(f.boxes, name, func(k followed, name string) int { return strings.Compare(k.name, name) })
}

// lost is called by the bus after events were lost.
func (f *follower) lost() {
	f.mu.Lock()
	f.unsure = f.wanted&metadataEvents != 0
	f.mu.Unlock()
	f.expire()
	f.wake()
}

// expire makes the connection read the list of mailboxes again.
func (f *follower) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stale, f.reading = true, false
}

// isStale reports whether the list of mailboxes must be read.
func (f *follower) isStale() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stale
}

// mustWait reports whether the next listing is delayed. That after a RENAME never is: several renames in one
// listing get no OLDNAME, so the client would drop its cache.
func (f *follower) mustWait() bool {
	f.mu.Lock()
	renamed := f.renamed
	f.mu.Unlock()
	return !renamed && f.throttle.delay(f.wake)
}

// begin is called before the list of mailboxes is read. The caller then calls the method replace, or
// expire after an error.
func (f *follower) begin() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reading = true
	f.stale = false
	f.renamed = false
	f.staleNames = nil
}

// start sets the first state of the mailboxes. If status is set, the client gets STATUS responses
// for all mailboxes of whose messages it has requested events.
func (f *follower) start(list []followed, entries []metadataEntry, status bool) {
	for i := range list {
		if k := &list[i]; status && k.events&imapwire.MessageNew != 0 && !k.id.IsZero() {
			k.due = statusDue
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.boxes, f.reading = list, false
	meanwhile := f.entries
	f.entries = entries
	for _, e := range meanwhile {
		f.entryChanged(e)
	}
}

// replace sets the new state of the mailboxes, which was loaded from names. It returns the LIST
// responses for the client.
func (f *follower) replace(list []followed, names []listed) []imap.ListData {
	if f.poll != nil {
		f.poll.Reset(f.pollInterval)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	responses := f.compare(f.boxes, list, names)
	f.boxes, f.reading = list, false
	return responses
}

// size returns how many mailboxes, names and entries f has in memory.
func (f *follower) size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.boxes) + len(f.entries)
}

// edit records a change that this client itself has made to a name, so that the client is not
// notified of it (RFC 5465 §5). The function change gets the name's entry, which may be new.
func (f *follower) edit(name string, change func(*followed)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, found := f.indexOf(name)
	if !found {
		f.boxes = slices.Insert(f.boxes, i, followed{name: name, events: f.requested(name, false)})
	}
	change(&f.boxes[i])
	if k := &f.boxes[i]; k.id.IsZero() && !k.subscribed {
		f.boxes = slices.Delete(f.boxes, i, i+1)
	}
}

// learnNamespace notes the namespace of a mailbox if the mailbox belongs to another user.
func (f *follower) learnNamespace(box *mailstore.Info) {
	space, _, below := strings.Cut(box.Name, mailbox.Delimiter)
	ofOtherUser := !box.ID.IsZero() && box.Account != f.account
	if below && ofOtherUser && f.personal(box.Name) {
		f.foreign = append(f.foreign, space+mailbox.Delimiter)
	}
}

// personal reports whether a name is not in a namespace of other users' mailboxes.
func (f *follower) personal(name string) bool {
	return !slices.ContainsFunc(f.foreign, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// refused reports whether a backend has refused the STATUS of a mailbox in a listing for f.
func (f *follower) refused(info *mailstore.Info) bool {
	return f.poll != nil && f.wanted&imapwire.MessageNew != 0 && !info.ID.IsZero() && info.UIDValidity == 0
}
