package lmtp

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// redirectedFrom names a user who has redirected the mail. Pigeonhole writes it too.
	redirectedFrom = "X-Sieve-Redirected-From"
	// redirectMemory is the time in which a user redirects a mail only once.
	redirectMemory = 12 * time.Hour
	// maxHops is below the 50 Received fields at which Postfix bounces a mail.
	maxHops = 40
	// maxDeferral is the age from which on a mail no longer waits for its redirect. It is far below the time
	// after which MTAs warn the sender or give up.
	maxDeferral = time.Hour
)

// errRedirectDeferred is in the error of a mail that waits for its redirect.
var errRedirectDeferred = fmt.Errorf("%w, because sieve.smtp has not taken a redirect", lmtpreply.ErrDeferred)

// A loop is the reason why a mail is not redirected again.
type loop string

func (l loop) Error() string { return string(l) }

const errRedirectedBefore loop = "the user has redirected this mail already"

// redirect carries out the redirects and copies of a plan. If an address does not get the mail, it is kept
// or deferred.
func (d *delivery) redirect(ctx context.Context, plan filters.Plan) error {
	m, addresses := d.mail, sieve.Addresses(plan.Redirects)
	key, err := m.redirectKey(addresses)
	if err != nil {
		return storeFailure(err)
	}
	release, err := d.beginRedirect(ctx, key)
	if _, isLoop := err.(loop); isLoop {
		return d.storeInstead(ctx, keptInstead(plan).Copies, addresses, err)
	}
	if err != nil {
		return storeFailure(err)
	}
	defer release()

	waiting, stopWaiting := d.mtaContext(ctx)
	defer stopWaiting()
	envelope := mta.Envelope{From: m.trace.forwardedSender(), To: addresses, UTF8: m.trace.utf8, User: d.to.User.Name}
	tx := d.srv.o.Filters.MTA.Begin(waiting, &m.mtaTime, envelope)
	defer tx.Close()
	for _, refusal := range tx.Refused {
		if !refusal.Err.Permanent() && m.mayWait() {
			return deferral(refusal.To, refusal.Err)
		}
	}

	if len(tx.Refused) > 0 {
		plan = keptInstead(plan)
	}
	isStored := len(plan.Copies) > 0
	if isStored {
		err = d.store(ctx, plan.Copies)
		if err != nil {
			return err
		}
	}
	for _, refusal := range tx.Refused {
		d.logKept([]string{refusal.To}, refusal.Err)
	}
	if len(tx.Accepted) == 0 {
		return nil
	}

	fields := redirectedFrom + ": " + path(d.to.User.Name) + "\r\n" + m.trace.received(d.to.address)
	failure := tx.Send(waiting, io.MultiReader(strings.NewReader(fields), m.spool.Reader()))
	switch {
	case failure == nil:
		d.log(zerolog.InfoLevel).Strs("to", tx.Accepted).Bool("kept", !plan.ReliesOnRedirects()).
			Func(rule(originsOf(plan.Redirects)...)).Msg("mail redirected")
		if m.mayBeCopy() {
			d.record(ctx, sieve.Seen{Key: key, For: redirectMemory})
		}
		return nil
	case !plan.ReliesOnRedirects():
		d.logKept(tx.Accepted, failure)
		return nil
	case !isStored && failure.Deferred() && m.mayWait():
		return deferral(strings.Join(tx.Accepted, ", "), failure)
	}
	// Without a reply, the MTA may have the mail, and would get it again with each attempt.
	// If the user's copy fails, a second one for the site is the lesser harm.
	return d.storeInstead(ctx, keepOnly(), tx.Accepted, failure)
}

func originsOf(redirects []sieve.Redirect) []sieve.Origin {
	origins := make([]sieve.Origin, len(redirects))
	for i, r := range redirects {
		origins[i] = r.Origin
	}
	return origins
}

// storeInstead stores copies of a mail that some addresses do not get.
func (d *delivery) storeInstead(ctx context.Context, copies []sieve.Copy, addresses []string, reason error) error {
	err := d.store(ctx, copies)
	if err == nil {
		d.logKept(addresses, reason)
	}
	return err
}

func (d *delivery) logKept(addresses []string, reason error) {
	d.log(zerolog.WarnLevel).Err(reason).Strs("to", addresses).Msg("mail kept instead of redirected")
}

func deferral(to string, cause *mta.Error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "redirect to " + to, Text: cause.Error(), Err: errRedirectDeferred}
}

// A runningRedirect is a redirect that is not in the user's history yet.
type runningRedirect struct {
	account mailbox.AccountID
	key     string
}

// beginRedirect returns a loop, or an error of the store. Otherwise the same redirect counts as a loop on this
// node until the call of release. In a group that forwards to each other, its copies arrive at the same time.
func (d *delivery) beginRedirect(ctx context.Context, key string) (release func(), err error) {
	if !d.mail.mayBeCopy() {
		return func() {}, d.checkLoop(ctx, key)
	}
	running := runningRedirect{d.to.User.Account, key}
	_, isRunning := d.srv.redirects.LoadOrStore(running, nil)
	if isRunning {
		return nil, errRedirectedBefore
	}
	release = func() { d.srv.redirects.Delete(running) }
	err = d.checkLoop(ctx, key)
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// checkLoop returns a loop, an error of the store, or nil (RFC 5228 §4.2).
func (d *delivery) checkLoop(ctx context.Context, key string) error {
	header := d.mail.header
	isUser := func(value string) bool { return strings.EqualFold(strings.Trim(value, "<>"), path(d.to.User.Name)) }
	if slices.ContainsFunc(message.FieldValues(header, redirectedFrom), isUser) {
		return loop(redirectedFrom + " names the user")
	}
	if len(message.FieldValues(header, "Received")) > maxHops {
		return loop("the mail has passed too many servers")
	}
	if !d.mail.mayBeCopy() {
		return nil
	}
	isRecorded, err := d.history().Has(ctx, d.to.User.Account, key)
	if isRecorded {
		return errRedirectedBefore
	}
	return err
}

// mayBeCopy reports whether an equal mail is the same one. Devices repeat an alarm without a Message-ID. In a loop,
// a mail gains redirectedFrom.
func (m *mail) mayBeCopy() bool {
	return len(message.FieldValues(m.header, "Message-ID")) > 0 || len(message.FieldValues(m.header, redirectedFrom)) > 0
}

// redirectKey identifies the mail on its way to some addresses, whatever trace fields it has gained. It covers
// the body, because some scanners give all their mail one Message-ID.
func (m *mail) redirectKey(addresses []string) (string, error) {
	if m.digest == "" {
		hash := sha256.New()
		for _, name := range []string{"Message-ID", "Resent-Message-ID", "Date", "From", "Subject"} {
			fmt.Fprintf(hash, "%q", message.FieldValues(m.header, name))
		}
		headerSize := int64(len(m.header))
		_, err := io.Copy(hash, io.NewSectionReader(m.spool, headerSize, m.spool.Size()-headerSize))
		if err != nil {
			return "", err
		}
		m.digest = string(hash.Sum(nil))
	}
	return filters.Key(append([]string{"redirect", m.digest}, addresses...)...), nil
}

// mayWait reports whether the mail is young enough to be deferred for a redirect. The newest Received field
// is that of the MTA in whose queue it waits.
func (m *mail) mayWait() bool {
	received := message.FieldValues(m.header, "Received")
	if len(received) == 0 {
		return true
	}
	_, date, _ := strings.CutLast(received[0], ";")
	age := time.Since(message.ParseDate(strings.TrimSpace(date))) // an unreadable date is very old
	return age.Abs() < maxDeferral
}
