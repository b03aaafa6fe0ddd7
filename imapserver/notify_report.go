package imapserver

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/park"
	"github.com/starling-mail/starling/mailbox"
)

// A reporter reads the mailboxes of a follower from the store, and writes their changes to the client.
type reporter struct {
	client  reporterClient
	enc     *imapwire.Encoder
	enabled extension
	spot    *park.Spot
	user    *connUser
	account *account
	session *session // nil unless selected
	access  access

	store    Store
	bus      *eventbus.Bus
	settings *atomic.Pointer[Settings]
	closing  context.Context // ends when Shutdown begins
	serving  *sync.WaitGroup // Shutdown waits for it
}

// A reporterClient is the part of a conn that a reporter uses.
type reporterClient interface {
	ctx() context.Context
	flushFull() error
	names(counts bool) ([]listed, error)
	namesFor(counts bool, reference string, patterns []string) ([]listed, error)
	notifyOverflow()
	postpone(err error, message string)
}

func (c *conn) reporter() reporter {
	return reporter{
		client:   c,
		enc:      &c.enc,
		enabled:  c.enabled,
		spot:     c.spot,
		user:     &c.user,
		account:  &c.account,
		session:  c.session,
		access:   c.access(),
		store:    c.srv.opts.Store,
		bus:      c.srv.opts.Trackers.Bus,
		settings: &c.srv.settings,
		closing:  c.srv.closing,
		serving:  &c.srv.serving,
	}
}

// follow starts to follow all mailboxes that the groups choose. If status is set, it writes their
// STATUS, except for the selected mailbox.
func (rp reporter) follow(groups []imapwire.EventGroup, status bool) (*follower, error) {
	limit := rp.settings.Load().NotifyLimit
	named := 0
	for i := range groups {
		for j, name := range groups[i].Mailboxes {
			groups[i].Mailboxes[j] = mailbox.CanonicalName(name)
		}
		slices.Sort(groups[i].Mailboxes)
		named += 1 + len(groups[i].Mailboxes)
	}
	if named > limit {
		return nil, errTooManyNotifications
	}
	f := newFollower(rp.user.Account, groups, rp.spot.Wake)
	rp.pollUpstream(f)
	rp.listen(f)
	names, err := rp.client.names(f.wanted&imapwire.MessageNew != 0)
	var entries []metadataEntry
	if err == nil && f.wanted&metadataEvents != 0 {
		entries, err = rp.entries(names)
	}
	if err == nil {
		f.start(f.load(names, rp.access.readable), entries, status)
		if f.size() > limit {
			err = errTooManyNotifications
		} else {
			rp.writeUnreadable(f, names)
			err = rp.writeDueStatus(f, true)
		}
	}
	if err == nil {
		err = rp.watchUpstream(f)
	}
	if err != nil {
		f.stop()
		return nil, err
	}
	return f, nil
}

// listen makes f listen to the user's account and to the accounts of all users who share mailboxes
// with this user. Call it before reading the list of mailboxes.
func (rp reporter) listen(f *follower) {
	f.rights = rp.access.shared()
	owners := rp.access.owners()
	if f.registration != nil && slices.Equal(owners, f.owners) {
		return
	}
	keys := []eventbus.Key{eventbus.AccountKey(rp.user.Account)}
	for _, o := range owners {
		keys = append(keys, eventbus.AccountKey(o.Account))
	}
	before := f.registration
	f.registration, f.owners = rp.bus.Listen(&f.listener, keys...), owners
	if before != nil {
		before.Close()
	}
	announced := f.registration.Announced()
	if announced == nil {
		return
	}
	// Until all nodes know that f listens, they may make changes without sending them here.
	closing := rp.closing
	rp.serving.Go(func() {
		select {
		case <-announced:
			f.lost()
		case <-closing.Done():
		}
	})
}

// checkRights is called after the rights or the names of any users have changed. It makes the
// connection read the list of mailboxes again, but only if the change may concern this user. The
// events of changed rights cannot tell that, because they arrive before the table has the change.
func (rp reporter) checkRights(f *follower) {
	earlier := f.rights
	f.rights = rp.access.shared()
	sameOwners := slices.Equal(rp.access.owners(), f.owners)
	if !sameOwners || f.rights.ChangedFor(rp.user.Account, f.owners, earlier) {
		f.expire()
	}
}

// writeUnreadable writes a LIST response for each mailbox that the client wants to follow, but may
// not read (RFC 5465 §3.1).
func (rp reporter) writeUnreadable(f *follower, names []listed) {
	for i := range names {
		n := &names[i]
		if (!rp.access.readable(&n.Info) || f.refused(&n.Info)) && f.requested(n.Name, n.Subscribed) != 0 {
			rp.enc.List(&imap.ListData{Mailbox: n.Name, Delim: '/', Attrs: []imap.MailboxAttr{imapwire.NoAccess}})
		}
	}
}

// writeFollowed reports changes of mailboxes that are not selected (RFC 5465 §5).
func (rp reporter) writeFollowed(f *follower) error {
	if f.rights != rp.access.shared() {
		rp.checkRights(f)
	}
	rp.readReported(f)
	if err := rp.writeLists(rp.readStaleNames(f)); err != nil {
		return err
	}
	for f.isStale() {
		if f.mustWait() {
			return nil // STATUS waits too, because the user may have lost the right to it
		}
		began := time.Now()
		f.begin()
		rp.listen(f)
		names, err := rp.client.names(f.wanted&imapwire.MessageNew != 0)
		if err == nil {
			err = rp.compareEntries(f, names)
		}
		if err != nil {
			f.expire()
			rp.client.postpone(err, "changes of mailboxes cannot be sent to the client yet")
			return nil
		}
		responses := f.replace(f.load(names, rp.access.readable), names)
		if !rp.account.onBackend() { // there a listing mostly waits for the network
			f.throttle.record(time.Since(began))
		}
		if err := rp.writeLists(responses); err != nil {
			return err
		}
	}
	if f.size() > rp.settings.Load().NotifyLimit {
		rp.client.notifyOverflow()
		return nil
	}
	rp.writeEntries(f)
	return rp.writeDueStatus(f, false)
}

func (rp reporter) writeLists(responses []imap.ListData) error {
	for i := range responses {
		rp.enc.List(&responses[i])
		if err := rp.client.flushFull(); err != nil {
			return err
		}
	}
	return nil
}

// writeDueStatus writes the STATUS responses that are due. The selected mailbox gets its response
// when it is no longer selected. answersNotify is set for the responses to NOTIFY itself.
func (rp reporter) writeDueStatus(f *follower, answersNotify bool) error {
	for next := 0; next < len(f.boxes); {
		f.mu.Lock()
		for ; next < len(f.boxes) && len(rp.enc.Buf) < writeBuffer; next++ {
			k := &f.boxes[next]
			if k.due == 0 || rp.session != nil && rp.session.box == k.id {
				continue
			}
			// Clients with CONDSTORE get the mod-sequence (§5.1). With FlagChange the first response
			// has it in any case (§3.1).
			withModSeq := rp.enabled&condStore != 0 ||
				answersNotify && k.events&imapwire.FlagChange != 0 && !rp.account.lacksAny(mailstore.ModSeqs)
			if k.due == statusDue || withModSeq && !k.noModSeqs {
				k.writeStatus(rp.enc, withModSeq)
			}
			k.due = 0
		}
		f.mu.Unlock()
		if err := rp.client.flushFull(); err != nil {
			return err
		}
	}
	return nil
}
