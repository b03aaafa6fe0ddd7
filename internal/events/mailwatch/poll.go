package mailwatch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A poll compares one account with its stored state.
//
// Invariant: state is the stored state plus the effects of reports. So the poll can be saved
// whenever it stops, also after a failure.
type poll struct {
	w        *Watcher
	account  *account
	cause    cause
	scope    scope
	names    []string  // and patterns of the watched mailboxes
	listed   time.Time // when they were given to Set
	failures int       // of the earlier polls, in a row
	// live means that the account had a working subscription, so its new messages are seconds old.
	live bool
	// positionsOnly leaves all mail to the next poll.
	positionsOnly bool

	stored      []byte
	state       *state
	reports     []newmail.Report
	checkpoints [][]byte // with Options.SaveEach: the state after each report
	mails       int      // among the reports

	watched     []string // the mailboxes that names stands for
	unmatched   []unmatchedPattern
	expandedAt  time.Time
	clock       serverClock
	mailboxErr  error // the first failure that concerns only one mailbox
	namedFailed bool  // such a failure concerns a mailbox that is watched by its name
	refused     bool  // the whole account has failed, and not temporarily: usually a wrong password
	unfinished  bool  // another poll must follow
	savedMails  uint64
	savedResets uint64
}

// run polls the account and saves the result.
func (p *poll) run(ctx context.Context) error {
	p.live = p.account.subscription != nil && p.failures == 0
	failure := p.w.adjustSubscription(ctx, p.account, p.names)
	if p.names == nil {
		return nil
	}
	begun := time.Now()
	err := p.load(ctx)
	if err != nil {
		return err
	}
	if failure == nil {
		failure = p.connectAndCompare(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err() // the node stops, which is no fault of the watch
	}
	p.refused = failure != nil && !temporary(failure)
	failure = cmp.Or(failure, p.mailboxErr)
	p.noteOutcome(failure)

	err = p.save(ctx)
	if errors.Is(err, ErrConflict) {
		p.unfinished = true
		return failure
	}
	if err != nil {
		p.unfinished = false // the backoff applies
		return err
	}
	if failure == nil && !p.unfinished && p.scope.all {
		p.account.polled = begun
	}
	return failure
}

// load reads the state, and adds the names and patterns that it lacks. It keeps all others: this
// node's list may be older than that of other nodes, or incomplete.
func (p *poll) load(ctx context.Context) (err error) {
	p.stored, err = p.w.o.Journal.Load(ctx, p.account.user)
	if err != nil {
		return err
	}
	p.state, err = decodeState(p.stored)
	if err != nil {
		return err
	}
	for _, name := range p.names {
		if isPattern(name) {
			p.addPattern(name)
		} else {
			p.addPosition(name, position{At: p.listed.UTC(), Begun: p.listed.UTC()})
		}
	}
	// Only a poll of all mailboxes can show that a watch has begun or works again.
	if !p.state.Started || !p.live {
		p.scope = everything
	}
	return nil
}

func (p *poll) addPattern(text string) {
	if p.state.Patterns[text] == nil {
		p.state.Patterns[text] = &pattern{Begun: p.listed.UTC()}
	}
	p.state.Patterns[text].Unlisted = time.Time{}
}

// addPosition marks a mailbox as watched, and gives it the initial position if it has none.
func (p *poll) addPosition(name string, initial position) {
	if p.state.Positions[name] == nil {
		p.state.Positions[name] = &initial
	}
	p.state.Positions[name].Unlisted = time.Time{}
}

// connectAndCompare compares the mailboxes on a connection of the subscription, or else on one of
// its own. It returns only failures that concern the whole account.
func (p *poll) connectAndCompare(ctx context.Context) error {
	compare := func(server *upstream.Peeker) error { return p.compare(ctx, server) }
	s := p.account.subscription
	if s == nil {
		return p.w.peek(ctx, p.account.user, compare)
	}
	err := s.peek(ctx, compare)
	if err == nil && s.reserved != p.account.connections(p.names) {
		s.end()
		p.unfinished = true // the next poll subscribes again, if there is room
		return nil
	}
	if err == nil {
		err = s.listen(ctx)
	}
	if err != nil {
		s.end()
	}
	return err
}

// peek calls f on a connection of its own.
func (w *Watcher) peek(ctx context.Context, user string, f func(*upstream.Peeker) error) error {
	return w.o.Route(ctx, user, func(login upstream.RoutedLogin) error { return w.o.Store.Peek(ctx, login, f) })
}

// compare finds the new messages of the mailboxes in the scope. A mailbox that cannot be read holds
// up no other one. If the connection breaks, compare may be called again, and then continues.
func (p *poll) compare(ctx context.Context, server *upstream.Peeker) error {
	server.TextLimit = p.w.o.TextLimit
	p.account.lacksNotify = !server.HasNotify()
	p.mailboxErr = nil
	err := p.expandPatterns(ctx, server)
	if err != nil {
		return err
	}
	boxes := server.Statuses(ctx, p.mailboxesInScope())
	for i, box := range boxes {
		if box.UIDValidity != p.state.Positions[box.Name].UIDValidity {
			boxes[i] = server.SettleValidity(ctx, box)
		}
	}
	p.followRenames(boxes)
	for _, box := range boxes {
		err := p.compareMailbox(ctx, server, box, len(boxes))
		if err == nil {
			continue
		}
		if server.Broken() && !isFetchError(err) {
			return err
		}
		p.mailboxErr = cmp.Or(p.mailboxErr, fmt.Errorf("mailbox %q: %w", box.Name, err))
		p.namedFailed = p.namedFailed || slices.Contains(p.names, box.Name)
		if server.Broken() {
			break // Dovecot ends the connection for a damaged message
		}
	}
	return nil
}

// mailboxesInScope returns the mailboxes to compare. Those whose messages have failed come last,
// the latest failure at the end, because they may break the connection again.
func (p *poll) mailboxesInScope() []string {
	var names []string
	for _, name := range p.watched {
		unknown := p.state.Positions[name].UIDValidity == 0
		if unknown || p.scope.has(name) {
			names = append(names, name)
		}
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return p.account.lastFailure(a).Compare(p.account.lastFailure(b))
	})
	return names
}

// errNoMailbox replaces the server's text. Dovecot's has timings, so each poll would report another
// failure.
var errNoMailbox = errors.New(`it does not exist (write "/" between levels, whatever the server uses; ` +
	`some servers need "INBOX/" before each name)`)

// maxVerified is the number of mailboxes up to which a hinted poll opens unchanged mailboxes, to
// notice a restore. With more mailboxes that would delay new mail, so regular polls do it.
const maxVerified = 8

// compareMailbox scans one mailbox, which is one of total.
func (p *poll) compareMailbox(ctx context.Context, server *upstream.Peeker, box upstream.PeekedStatus, total int) error {
	pos := p.state.Positions[box.Name]
	err := box.Err
	if err == nil {
		p.state.Account = box.Account.String()
		s := scan{poll: p, server: server, box: box, position: pos, begun: time.Now().UTC()}
		verify := p.cause == regular || total <= maxVerified
		err = s.run(ctx, verify)
	}
	kind := mailbox.KindOf(err)
	invalidName := box.Err != nil && (kind == mailbox.Cannot || imapclient.CodeOf(err) == imap.ResponseCodeCannot)
	absent := kind == mailbox.NonExistent || invalidName
	if absent && pos.UIDValidity == 0 {
		pos.Created = true
	}
	named := slices.Contains(p.names, box.Name)
	switch {
	case !named && (absent || kind == mailbox.NoPerm):
		return nil // a pattern stands only for the mailboxes that can be read
	case absent:
		return errNoMailbox
	}
	return err
}

// noteOutcome records the outcome of the poll, and reports a change between success and failure.
func (p *poll) noteOutcome(failure error) {
	const maxErrorLength = 500
	s := p.state
	if failure == nil {
		if !s.Started {
			s.setOutcome("")
			p.reportStatus(newmail.Status{Kind: newmail.WatchStarted})
		}
		return
	}
	text := fmt.Sprintf("%.*s", maxErrorLength, failure)
	mayPass := temporary(failure) && p.failures+1 < maxAttempts
	reported := s.Error == text || s.Error != "" && temporary(failure)
	if mayPass || reported {
		return
	}
	s.setOutcome(text)
	p.reportStatus(newmail.Status{Kind: newmail.WatchFailed, Error: text})
}

// setOutcome records that the watch has begun to fail, or to work if failure is empty.
func (s *state) setOutcome(failure string) {
	s.Started = failure == ""
	s.Error = failure
	s.Since = time.Now().UTC()
}

// origin returns the origin of a report about a mailbox, or about the account if box is zero.
func (p *poll) origin(box newmail.Mailbox) newmail.Origin {
	account, err := mailbox.ParseAccountID(p.state.Account)
	if err != nil { // no login has succeeded yet
		account = upstream.NameID(p.account.user)
	}
	return newmail.Origin{User: p.account.user, Account: account, Mailbox: box}
}

func (p *poll) reportStatus(s newmail.Status) {
	s.ID = mailbox.NewID().String()
	s.Time = time.Now().UTC()
	s.Origin = p.origin(s.Mailbox)
	p.report(newmail.Report{Status: &s})
}

// report adds a report. The state must already contain its effect.
func (p *poll) report(r newmail.Report) {
	p.reports = append(p.reports, r)
	if r.Mail != nil {
		p.mails++
	}
	if p.w.o.SaveEach {
		p.checkpoints = append(p.checkpoints, p.state.encode())
	}
}

// save stores the state and passes the reports on. A poll without news writes nothing.
func (p *poll) save(ctx context.Context) error {
	if len(p.reports) == 0 && bytes.Equal(p.state.encode(), p.stored) {
		return nil
	}
	p.noteExpansion()
	rest := p.reports
	for len(rest) > 1 && p.w.o.SaveEach {
		err := p.saveAs(ctx, p.checkpoints[len(p.reports)-len(rest)], rest[:1])
		if err != nil {
			return err
		}
		rest = rest[1:]
	}
	return p.saveAs(ctx, p.state.encode(), rest)
}

func (p *poll) saveAs(ctx context.Context, next []byte, reports []newmail.Report) error {
	err := p.w.o.Journal.Save(ctx, p.account.user, p.stored, next, reports)
	if err != nil {
		return err
	}
	p.stored = next
	for _, r := range reports {
		switch {
		case r.Mail != nil:
			p.savedMails++
		case r.Status.Kind == newmail.WatchReset:
			p.savedResets++
		}
	}
	return nil
}
