package upstream

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// This file has the polls of an accountWatcher, whose members and subscribers are explained in
// accountwatcher.go.

// intervalPerMailbox raises the shortest time between the polls of an account with many mailboxes,
// because providers throttle users who send too many commands. Options.PollMax still applies.
const intervalPerMailbox = 50 * time.Millisecond

// A polledMailbox is a mailbox as the last poll or notification has shown it.
type polledMailbox struct {
	status   imapclient.StatusData
	reported time.Time
}

// A statusPoll asks the server for the STATUS of mailboxes.
type statusPoll struct {
	session *session
	all     bool            // of all listed mailboxes, too
	names   map[string]bool // the mailboxes to ask for
	fresh   []*subscriber   // they have not got their first reports

	found        map[string]*imapclient.StatusData // a nil value: the mailbox exists, but its state is unknown
	keepSelected string                            // it stays selected, and the connection reports its changes
	took         time.Duration                     // without the wait for a connection
}

// untilPoll returns the time until the next poll.
func (a *accountWatcher) untilPoll() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	due := a.nextPoll
	if due.Before(a.restUntil) {
		due = a.restUntil
	}
	return time.Until(due)
}

// pollAt brings the next poll forward to t. mu is held.
func (a *accountWatcher) pollAt(t time.Time) {
	if t.Before(a.nextPoll) {
		a.nextPoll = t
		a.alarm.ring()
	}
}

// poll runs the next poll, and reports the mailboxes that have changed.
func (a *accountWatcher) poll(ctx context.Context) error {
	begun := time.Now()
	a.releaseUnneeded()
	p := a.beginPoll()
	if p.all || len(p.names) > 0 {
		// The poll is not cut off when the last watcher stops, since that would close the connection.
		err := a.session.RunInBackground(ctx, func(c *imapclient.Conn) error {
			leased := time.Now()
			err := p.run(context.WithoutCancel(ctx), c)
			p.took = time.Since(leased)
			return err
		})
		if err != nil {
			a.repeatPoll()
			return err
		}
	}
	a.deliver(a.finishPoll(p, begun)...)
	for _, sub := range p.fresh {
		for name := range p.found {
			sub.tell(name)
		}
	}
	a.holdFound(ctx, p)
	return nil
}

// beginPoll chooses the mailboxes of a poll. Mailboxes in IDLE are left out.
func (a *accountWatcher) beginPoll() *statusPoll {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := &statusPoll{session: a.session, names: map[string]bool{}}
	for _, m := range a.members {
		m.isPolled = a.polls(m)
		if m.isPolled {
			p.names[m.name] = true
		}
	}
	for _, sub := range a.subscribers {
		p.all = p.all || sub.all
		for name := range sub.names {
			if _, held := a.held[name]; !held || sub.fresh {
				p.names[name] = true
			}
		}
		if sub.fresh {
			p.fresh = append(p.fresh, sub)
		}
	}
	a.nextPoll = time.Now().Add(a.o.Current().PollMax) // first, so that a hint during the poll causes another one
	return p
}

func (a *accountWatcher) repeatPoll() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nextPoll = time.Now()
}

// finishPoll compares the result of a poll with the previous one, and schedules the next one.
func (a *accountWatcher) finishPoll(p *statusPoll, begun time.Time) []report {
	a.mu.Lock()
	defer a.mu.Unlock()
	reports, active := a.compare(p)
	for _, sub := range p.fresh {
		sub.fresh = false
	}
	for _, m := range a.members {
		if !p.names[m.name] {
			continue
		}
		status, exists := p.found[m.name]
		m.hidden = !exists
		stateUnknown := status == nil && m.name != p.keepSelected
		if stateUnknown {
			// Only a resync can find out whether the mailbox has changed or is gone.
			m.scheduleResync(nil)
		}
	}

	if active {
		a.interval = a.o.Current().PollMin
	} else {
		a.interval = min(a.interval+a.interval/2, a.o.Current().PollMax)
	}
	wait := min(max(a.interval, time.Duration(len(p.found))*intervalPerMailbox), a.o.Current().PollMax)
	wait -= rand.N(wait/8 + 1) // spreads the polls of accounts that started together
	a.pollAt(begun.Add(wait))
	// Constant hints keep the server busy for at most half of the time.
	a.restUntil = time.Now().Add(min(p.took, maxRest))

	return reports
}

// compare records the result of a poll, and returns the differences. The result active is set if
// the messages of a mailbox have changed without a notification. mu is held.
func (a *accountWatcher) compare(p *statusPoll) (reports []report, active bool) {
	for name := range a.mailboxes {
		_, exists := p.found[name]
		if !exists && (p.all || p.names[name]) {
			reports = append(reports, report{name: name})
			delete(a.mailboxes, name)
		} else if !a.interested(name) {
			delete(a.mailboxes, name)
		}
	}
	for name, status := range p.found {
		known := a.mailboxes[name]
		if known == nil {
			known = new(polledMailbox)
			a.mailboxes[name] = known
		}
		if status == nil || *status == known.status {
			continue
		}
		polledBefore := known.status.Has != 0
		if polledBefore && messagesDiffer(known.status, *status) {
			active = true
			known.reported = time.Now()
		}
		known.status = *status
		reports = append(reports, report{name, status})
	}
	return reports, active
}

// messagesDiffer compares two states of a mailbox without UIDVALIDITY, which Courier invents for
// each STATUS until the mailbox is first selected.
func messagesDiffer(before, after imapclient.StatusData) bool {
	before.UIDValidity = after.UIDValidity
	return before != after
}

// interested reports whether a member or a subscriber wants reports of a mailbox. mu is held.
func (a *accountWatcher) interested(name string) bool {
	return slices.ContainsFunc(a.subscribers, func(sub *subscriber) bool { return sub.wants(name) }) ||
		slices.ContainsFunc(a.members, func(m *member) bool { return m.name == name })
}

// noteNotified records a notification, so that the next poll does not report the same change.
func (a *accountWatcher) noteNotified(r report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.mailboxes[r.name]
	if known == nil {
		return
	}
	known.reported = time.Now()
	if r.status == nil {
		return
	}
	sent := r.status.Has & known.status.Has
	if sent&imapclient.StatusMessages != 0 {
		known.status.Messages = r.status.Messages
	}
	if sent&imapclient.StatusUIDNext != 0 {
		known.status.UIDNext = r.status.UIDNext
	}
	if sent&imapclient.StatusUnseen != 0 {
		known.status.Unseen = r.status.Unseen
	}
	if sent&imapclient.StatusHighestModSeq != 0 {
		known.status.HighestModSeq = r.status.HighestModSeq
	}
}

// run fills p.found. It uses LIST-STATUS (RFC 5819) if that saves round trips, and otherwise
// pipelines STATUS commands.
//
// A mailbox that a watcher follows on c stays selected. STATUS is not defined for it (RFC 9051
// §6.3.11), so NOOP takes its place.
func (p *statusPoll) run(ctx context.Context, c *imapclient.Conn) error {
	p.keepSelected = ""
	if c.Follow != nil {
		p.keepSelected, _ = p.session.validLocalName(c.Selected().Name)
	}
	if p.names[p.keepSelected] || p.all && p.keepSelected != "" {
		if err := imapclient.IgnoreRefusal(c.Do(ctx, &imapclient.Noop{})); err != nil {
			return err
		}
	}
	p.found = map[string]*imapclient.StatusData{}
	wanted := maps.Clone(p.names)
	listIsShorter := len(wanted) > statusBatch && p.session.can(imap.CapListStatus)
	if p.all || listIsShorter {
		if err := p.list(ctx, c, wanted); err != nil {
			return err
		}
	}
	if wanted[p.keepSelected] {
		p.found[p.keepSelected] = nil
	}
	var missing []string
	for name := range wanted {
		if p.found[name] == nil && name != p.keepSelected {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	for batch := range slices.Chunk(missing, statusBatch) {
		if err := p.askStatus(ctx, c, batch); err != nil {
			return err
		}
	}
	return nil
}

// items returns the STATUS items that show changes, and cost the server little.
func (p *statusPoll) items() imapclient.StatusItems {
	items := imapclient.StatusMessages | imapclient.StatusUIDNext | imapclient.StatusUIDValidity | imapclient.StatusUnseen
	if p.session.can(imap.CapCondStore) {
		items |= imapclient.StatusHighestModSeq
	}
	return items
}

// list lists all mailboxes, with their STATUS if the server can. If p.all is set, it adds their
// names to wanted.
func (p *statusPoll) list(ctx context.Context, c *imapclient.Conn, wanted map[string]bool) error {
	var list imapclient.List
	var cmds []imapclient.Command
	if p.session.can(imap.CapListStatus) {
		list.Status = p.items()
		if p.keepSelected == "" {
			cmds = unselect(c, c.Selected().Name)
		}
	}
	if err := imapclient.IgnoreRefusal(c.Do(ctx, cmds...)); err != nil {
		return err
	}
	if err := c.ListAll(ctx, &list, nil); err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "list mailboxes", Err: err}
	}
	for _, e := range list.Entries {
		name, usable := p.session.validLocalName(e.Name)
		if usable && e.Selectable() && (p.all || wanted[name]) {
			wanted[name] = true
			p.found[name] = e.Status
		}
	}
	return nil
}

// askStatus asks for the STATUS of some mailboxes in one write.
func (p *statusPoll) askStatus(ctx context.Context, c *imapclient.Conn, names []string) error {
	answers := make([]imapclient.Status, len(names))
	var cmds []imapclient.Command
	for i, name := range names {
		answers[i] = imapclient.Status{Mailbox: p.session.serverName(name), Items: p.items()}
		cmds = append(cmds, unselect(c, answers[i].Mailbox)...)
		cmds = append(cmds, &answers[i])
	}
	if err := imapclient.IgnoreRefusal(c.Do(ctx, cmds...)); err != nil {
		return err
	}
	for i, name := range names {
		answer := &answers[i]
		switch {
		case imapclient.ReasonOf(answer.Err) == refusal.Throttled:
			return &mailbox.Error{Kind: mailbox.Limit, Op: "poll mailboxes", Err: answer.Err}
		case answer.Err == nil && answer.Data.Has != 0:
			p.found[name] = &answer.Data
		case answer.Err == nil || imapclient.Transient(answer.Err):
			p.found[name] = nil
		}
	}
	return nil
}
