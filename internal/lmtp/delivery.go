package lmtp

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// Filters are the options for Sieve. Only the functions may be missing.
type Filters struct {
	Runner     *filters.Runner
	MTA        *mta.Client
	Store      FilterStore
	Separators string // between the user and the detail of an address
	// Shared finds another owner's mailbox by the name that a user sees. The error is of kind NonExistent
	// if there is none. Nil: users cannot share mailboxes.
	Shared func(ctx context.Context, user, name string) (SharedMailbox, error)
	// SourceAccount returns the name of the account to which login sources lead a name. The error is of kind
	// NonExistent if they have no such user. Nil: there are no sources.
	SourceAccount func(ctx context.Context, name string) (string, error)
	// QuotaPolicy returns that of the store. Nil: the store keeps no deleted mail, so a discard is final.
	QuotaPolicy func() mailbox.QuotaPolicy
}

// A FilterStore has the methods of mailstore.Store that "fileinto :create" and "discard" need.
type FilterStore interface {
	mailstore.DeletedMail
	Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error)
	Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error
	Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error)
	AllQuotas(ctx context.Context, account mailbox.AccountID) (own mailbox.Quota, shared []mailbox.SharedQuota, err error)
}

// A SharedMailbox is a mailbox of another owner.
type SharedMailbox struct {
	mailstore.Info
	Prefix string         // the part of the user's name for it that names the owner
	Rights mailbox.Rights // of the user, as the store has them now
}

// The limits of a header that filters can read whole. They are generous, because spam filters add their fields last.
const (
	maxHeader      = 1 << 20 // bytes
	maxHeaderLines = 100_000
)

// A delivery is a mail on its way to one local recipient.
type delivery struct {
	srv       *Server
	mail      *mail
	to        recipient
	ownHeader string // the fields that the delivery adds
}

func (s *Server) newDelivery(m *mail, to recipient) *delivery {
	return &delivery{srv: s, mail: m, to: to, ownHeader: m.trace.header(to.address)}
}

// log begins a line about the delivery.
func (d *delivery) log(level zerolog.Level) *zerolog.Event {
	return d.srv.o.Log.WithLevel(level).Str("id", d.mail.trace.id).Str("user", d.to.User.Name).
		Str("from", d.mail.trace.from).Str("message_id", d.mail.sentAs.messageID).Str("queue_id", d.mail.sentAs.queueID)
}

// rule adds the commands that have asked for an action to a line of the log.
func rule(origins ...sieve.Origin) func(*zerolog.Event) {
	return func(line *zerolog.Event) {
		var texts []string
		for _, o := range origins {
			if o != (sieve.Origin{}) && !slices.Contains(texts, o.String()) {
				texts = append(texts, o.String())
			}
		}
		if len(texts) > 0 {
			line.Str("rule", strings.Join(texts, "; "))
		}
	}
}

func (d *delivery) isFiltered() bool {
	return d.srv.o.Filters != nil && !d.mail.unfiltered && d.srv.o.Filters.Runner.Applies(d.to.Recipient)
}

// run delivers the mail. After the last recipient, call mail.finish.
func (d *delivery) run(ctx context.Context) error {
	if !d.isFiltered() {
		return d.store(ctx, keepOnly())
	}
	plan, err := d.plan(ctx)
	if err != nil {
		return err
	}
	for _, fault := range plan.Faults {
		d.log(zerolog.InfoLevel).Err(fault).Msg("filter failed")
		err := d.srv.o.Filters.Runner.RecordFault(ctx, d.to.Recipient, fault)
		if err != nil {
			d.log(zerolog.WarnLevel).Err(err).Msg("the failure of a filter is not recorded")
		}
	}
	if plan.Withheld != "" {
		d.log(zerolog.InfoLevel).Str("reason", plan.Withheld).Msg("a filter's actions are left out")
	}
	return d.carryOut(ctx, plan)
}

// plan runs the filters.
func (d *delivery) plan(ctx context.Context) (filters.Plan, error) {
	m, o := d.mail, d.srv.o.Filters
	err := m.readHeader()
	if err != nil {
		return filters.Plan{}, storeFailure(err)
	}
	if m.isHeaderTooLong { // the mark of spam may be in the rest
		return filters.Plan{Copies: keepOnly(), Withheld: "the header is too long for filters"}, nil
	}
	plan, err := o.Runner.Run(ctx, m.stop.Done(), d.to.Recipient, sieve.Mail{
		Header:    append([]byte(d.ownHeader), m.header...),
		Text:      m.spool,
		Size:      m.spool.Size(),
		From:      m.trace.from,
		To:        d.to.address,
		User:      d.to.User.Name,
		Delimiter: o.Separators,
		Hostname:  d.srv.o.Hostname,
		Now:       time.Now(),
	}, mailboxQueries{ctx, d})
	if err != nil {
		return filters.Plan{}, storeFailure(err)
	}
	// Without a sender, nobody would learn that a redirect of Deliver has bounced.
	if plan.ReliesOnRedirects() && !d.to.isRemote && m.trace.from == "" {
		plan = keptInstead(plan)
	}
	return plan, nil
}

// storeFailure defers the mail, whatever the kind of err.
func storeFailure(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "filter", Err: err}
}

func keepOnly() []sieve.Copy { return []sieve.Copy{{}} }

// keptInstead returns a plan in which the user has a copy even if the redirects fail.
func keptInstead(plan filters.Plan) filters.Plan {
	if plan.ReliesOnRedirects() {
		plan.Copies = append(keepOnly(), plan.Copies...)
	}
	return plan
}

// readHeader sets m.header and m.isHeaderTooLong.
func (m *mail) readHeader() error {
	if m.header != nil {
		return nil
	}
	start := m.spool.Head()
	size := headerSize(start)
	if size < 0 && m.spool.Size() > int64(len(start)) {
		var err error
		start, err = io.ReadAll(io.LimitReader(m.spool.Reader(), maxHeader))
		if err != nil {
			return err
		}
		size = headerSize(start)
	}
	isCut := size < 0 && m.spool.Size() > int64(len(start))
	if size < 0 {
		size = len(start)
	}
	m.header = start[:size:size]
	m.isHeaderTooLong = isCut || bytes.Count(m.header, []byte("\n")) > maxHeaderLines
	return nil
}

// headerSize returns the number of bytes before the blank line, or -1 if there is none.
func headerSize(start []byte) int {
	if bytes.HasPrefix(start, []byte("\r\n")) {
		return 0
	}
	end := bytes.Index(start, []byte("\r\n\r\n"))
	if end < 0 {
		return -1
	}
	return end + len("\r\n")
}

// carryOut takes the steps in an order that lets the sender repeat a deferred mail: after an error, nothing
// is stored, sent or recorded (docs/internals/design/sieve.md).
func (d *delivery) carryOut(ctx context.Context, actions filters.Plan) error {
	if actions.Rejection != nil {
		d.log(zerolog.InfoLevel).Func(rule(actions.Dropped)).Msg("mail rejected by a filter")
		return rejection(*actions.Rejection)
	}
	sends := len(actions.Redirects) > 0 || len(actions.Notifications) > 0 || actions.Vacation != nil
	if sends && !d.to.isRemote {
		var done func()
		ctx, done = d.srv.finishAtStop(ctx)
		defer done()
	}

	var err error
	switch {
	case len(actions.Redirects) > 0:
		err = d.redirect(ctx, actions)
	case len(actions.Copies) > 0:
		err = d.store(ctx, actions.Copies)
	}
	if err != nil {
		return err
	}
	if actions.Discards() {
		d.discard(ctx, actions.Dropped)
	}

	for _, seen := range actions.Seen {
		d.record(ctx, seen)
	}
	if actions.Vacation != nil {
		d.sendVacation(ctx, actions.Vacation)
	}
	for _, n := range actions.Notifications {
		d.sendNotification(ctx, n)
	}
	return nil
}

// record adds a key to the recipient's history. The mail is delivered, so a failure changes nothing.
func (d *delivery) record(ctx context.Context, seen sieve.Seen) {
	err := d.history().Record(ctx, d.to.User.Account, seen)
	if err != nil {
		d.log(zerolog.WarnLevel).Err(err).Msg("a filter will not recognize this mail")
	}
}

func (d *delivery) history() filters.History { return d.srv.o.Filters.Runner.History() }

// rejection returns the error for reject (RFC 5429 §2.1.1).
func rejection(reason string) error {
	answer := reply(550, 5, 7, 1, rejectionText(reason))
	return &mailbox.Error{Kind: mailbox.Cannot, Text: filters.ErrRejected.Error(), Err: rejected{answer}}
}

// A rejected is a reply that matches filters.ErrRejected.
type rejected struct{ reply error }

func (r rejected) Error() string   { return r.reply.Error() }
func (r rejected) Unwrap() []error { return []error{r.reply, filters.ErrRejected} }

// rejectionText returns one line of ASCII that fits into a reply (RFC 5321 §4.5.3.1.5).
func rejectionText(reason string) string {
	printable := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, strings.Join(strings.Fields(reason), " "))
	return fmt.Sprintf("%.400s", cmp.Or(printable, "the recipient refuses this mail"))
}
