package mailwatch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A Single watches one account without a node and without a store. A mailbox that one run omits
// keeps its position in the state file.
type Single struct {
	Dialer *imapclient.Dialer
	User   string
	Login  func(context.Context, imap.CapSet) (imapclient.Auth, error) // is called for each login
	// Renew, if set, is called after a refused login. It reports whether Login may now give other
	// credentials, which are then tried at once.
	Renew func() bool

	Mailboxes []string // names and patterns
	Interval  time.Duration
	State     string // a file; empty: none
	Unseen    bool   // a mailbox without a position begins with its unread messages
	TextLimit int    // as in Options

	// Consume gets each new mail, one at a time. The position moves past the mail only if Consume
	// succeeds. An error ends Run, and so does done, after the position was saved.
	Consume func(context.Context, newmail.Mail) (done bool, err error)
	// Started is called after the first poll and before Consume, with the watched mailboxes.
	Started func(mailboxes []string)
	// Say gets later news about the watch itself.
	Say func(string)

	watcher *Watcher // set by Run
}

// Run watches until Consume is done, and then returns nil. It also ends if the first poll fails, if
// the state cannot be saved, and with the cause of ctx.
func (s *Single) Run(ctx context.Context) error {
	file, err := openStateFile(s.State, s.User, s.Dialer.Addr)
	if err != nil {
		return err
	}
	defer file.close()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	err = s.watch(ctx, &singleJournal{single: s, file: file, ctx: ctx, end: end})
	switch cause := context.Cause(ctx); cause {
	case nil:
		return err
	case errDone:
		return nil
	default:
		return cause
	}
}

func (s *Single) watch(ctx context.Context, journal *singleJournal) error {
	begun := time.Now()
	s.Dialer.Timeouts = imapclient.DefaultTimeouts()
	caps, err := s.capabilities(ctx)
	if err != nil {
		return err
	}
	store := s.openStore()
	defer store.Close()

	o := Options{
		Store:   store,
		Journal: journal,
		Route: func(ctx context.Context, _ string, connect func(upstream.RoutedLogin) error) error {
			return s.route(ctx, caps, connect)
		},
		Interval:    s.Interval,
		Connections: math.MaxInt,
		Start:       StartAtFirstPoll,
		TextLimit:   s.TextLimit,
		SaveEach:    true,
	}
	if s.Unseen {
		o.Start = StartWithUnseen
	}
	w := New(o)
	defer w.Close()
	s.watcher = w
	w.Set(map[string][]string{s.User: s.Mailboxes}, begun, Complete)

	// The first poll shows whether the watch works. Waiting mail follows when Lead begins.
	first := w.newPoll(w.accounts[s.User], regular)
	first.positionsOnly = true
	err = first.run(ctx)
	onlyPatternMailboxFailed := err != nil && errors.Is(err, first.mailboxErr) && !first.namedFailed
	if err != nil && !onlyPatternMailboxFailed {
		return err
	}
	journal.started = true
	s.Started(first.watched)
	if onlyPatternMailboxFailed { // a pattern cannot leave the mailbox out, and the others work
		s.Say(err.Error())
	}
	for _, pattern := range first.unmatched {
		s.Say(pattern.String())
	}
	const neverGiveUp = 0 // no other node could take over
	w.Lead(ctx, neverGiveUp)
	return nil
}

// Gone reports whether a mail has left its mailbox or is marked as deleted, or the mailbox was replaced.
// In doubt it has not. Only Consume may call it.
func (s *Single) Gone(ctx context.Context, m newmail.Mail) bool {
	uid := imap.UID(m.Message.UID)
	gone := false
	look := func(server *upstream.Peeker) error {
		box := mailstore.Info{Name: m.Mailbox.Name, UIDValidity: m.Mailbox.UIDValidity}
		existing, err := server.Open(ctx, &box, uidset.Of(uid), time.Time{})
		if err != nil || len(existing) == 0 {
			gone = err == nil || mailbox.KindOf(err) == mailbox.NonExistent || errors.Is(err, upstream.ErrUIDValidity)
			return err
		}
		found, err := server.Fetch(ctx, existing, false)
		gone = found[uid] != nil && found[uid].Flags.System&mailbox.Deleted != 0
		return err
	}
	// An error leaves the doubt.
	if subscription := s.watcher.accounts[s.User].subscription; subscription != nil {
		_ = subscription.peek(ctx, look)
	} else {
		_ = s.watcher.peek(ctx, s.User, look)
	}
	return gone
}

// openStore returns a store with one backend, whose name is the server's address.
func (s *Single) openStore() *upstream.Store {
	server := upstream.ServerOptions{Name: s.Dialer.Addr, Options: connpool.DefaultOptions(s.Dialer)}
	server.MaxConnections = 1 // servers allow a user few, and the user's own clients need them
	return upstream.Open(upstream.StoreOptions{Servers: []upstream.ServerOptions{server}})
}

// route implements Options.Route. It tries once more if Renew has new credentials.
func (s *Single) route(ctx context.Context, caps imap.CapSet, connect func(upstream.RoutedLogin) error) error {
	logIn := func() error {
		auth, err := s.Login(ctx, caps)
		if err != nil {
			return err
		}
		return connect(upstream.RoutedLogin{
			Upstream: s.Dialer.Addr,
			Name:     s.User,
			User:     s.User,
			Account:  s.User,
			Auth:     auth,
		})
	}
	err := logIn()
	if !errors.Is(err, upstream.ErrCredentials) || s.Renew == nil {
		return err
	}
	renewed := s.Renew()
	if !renewed {
		return err
	}
	return logIn()
}

// capabilities returns those that the server has before a login. If it allows none without TLS, the
// Dialer uses STARTTLS from now on.
func (s *Single) capabilities(ctx context.Context) (imap.CapSet, error) {
	c, err := s.Dialer.Dial(ctx)
	if err != nil {
		return nil, err
	}
	caps := c.Caps()
	c.Close()
	allowsLogin := !caps.Has(imap.CapLoginDisabled) || len(caps.AuthMechanisms()) > 0
	if s.Dialer.Security != imapclient.Plain || allowsLogin || !caps.Has(imap.CapStartTLS) {
		return caps, nil
	}
	s.Dialer = s.Dialer.To(s.Dialer.Addr, imapclient.StartTLS)
	return s.capabilities(ctx)
}

// errDone is the cause with which a Single ends after its last mail.
var errDone = errors.New("the consumer needs no further mail")

// A singleJournal is the Journal of a Single. Only one poll at a time uses it.
type singleJournal struct {
	single  *Single
	file    *stateFile
	ctx     context.Context // of Run
	end     context.CancelCauseFunc
	started bool // the first poll is over
}

// Load implements Journal.
func (j *singleJournal) Load(context.Context, string) ([]byte, error) { return j.file.value, nil }

// Save implements Journal. It passes a mail on before it saves, so a crash can only repeat mail.
func (j *singleJournal) Save(_ context.Context, _ string, _, next []byte, reports []newmail.Report) error {
	if j.ctx.Err() != nil {
		return j.ctx.Err()
	}
	done, err := j.passOn(reports)
	if err == nil {
		err = j.file.save(next)
	}
	switch {
	case err != nil:
		j.end(err)
	case done:
		j.end(errDone)
	}
	return err
}

// passOn gives a report to Consume or Say. Because of Options.SaveEach, there is at most one.
func (j *singleJournal) passOn(reports []newmail.Report) (done bool, err error) {
	for _, r := range reports {
		if r.Mail != nil {
			return j.single.Consume(j.ctx, *r.Mail)
		}
		// Single.watch itself reports whether the first poll has succeeded, but not its resets.
		if j.started || r.Status.Kind == newmail.WatchReset {
			detail := r.Status.Mailbox.Name + r.Status.Error // a status has at most one of them
			j.single.Say(strings.TrimSpace(fmt.Sprint(r.Status.Kind, " ", detail)))
		}
	}
	return false, nil
}
