package upstream

import (
	"context"
	"math"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// clockResolution is the error of a measured offset: dates and ages are whole seconds.
const clockResolution = 2 * time.Second

// HasClock reports whether ClockOffset can work with this server.
func (p *Peeker) HasClock() bool { return p.acc.can(imap.CapWithin) }

// ClockOffset returns how far the dates that the server gives to new messages are ahead of this
// machine's clock. uid is any message of the open mailbox.
//
// IMAP has no command for the server's time. But a server with WITHIN (RFC 5032) compares the date
// of a message with its own clock, so the date plus the age is the server's time. known is false
// without WITHIN, and if the message is gone or has a date in the server's future.
func (p *Peeker) ClockOffset(ctx context.Context, uid imap.UID) (offset time.Duration, known bool, err error) {
	if !p.HasClock() {
		return 0, false, nil
	}
	found, err := p.Fetch(ctx, uidset.Of(uid), false)
	if err != nil || found[uid] == nil || found[uid].Received.IsZero() {
		return 0, false, err
	}
	received := found[uid].Received
	agrees, err := p.ageIsAbout(ctx, uid, time.Since(received))
	if err != nil || agrees {
		return 0, err == nil, Fault("search", imapclient.IgnoreRefusal(err), false)
	}
	age, err := p.age(ctx, uid)
	if err == nil && age <= time.Second {
		// The message has just arrived, or its date is in the future. Only the first kind ages.
		err = pause.Sleep(ctx, clockResolution)
		if err == nil {
			age, err = p.age(ctx, uid)
		}
	}
	if err != nil || age <= time.Second || age >= maxAge {
		return 0, false, Fault("search", imapclient.IgnoreRefusal(err), false)
	}
	return time.Until(received.Add(age)).Round(time.Second), true, nil
}

// maxAge is the highest age that is asked for. Servers may keep it in 32 bits with a sign.
const maxAge = math.MaxInt32 * time.Second

// ageIsAbout reports whether the server agrees that a message has this age.
func (p *Peeker) ageIsAbout(ctx context.Context, uid imap.UID, age time.Duration) (bool, error) {
	low, high := age-clockResolution, age+clockResolution
	if high < time.Second || high > maxAge {
		return false, nil
	}
	withinHigh, err := p.younger(ctx, uid, high)
	if err != nil || !withinHigh || low < time.Second {
		return withinHigh, err
	}
	withinLow, err := p.younger(ctx, uid, low)
	return !withinLow, err
}

// age finds the age of a message by bisection. The result is between one second and maxAge.
func (p *Peeker) age(ctx context.Context, uid imap.UID) (time.Duration, error) {
	low, high := time.Duration(0), maxAge // low < age <= high
	for high-low > time.Second {
		// Doubling from below keeps the limit near the true age, and so after the year 1970.
		middle := min(max(2*low, time.Second), ((low + high) / 2).Truncate(time.Second))
		within, err := p.younger(ctx, uid, middle)
		if err != nil {
			return 0, err
		}
		if within {
			high = middle
		} else {
			low = middle
		}
	}
	return high, nil
}

// younger reports whether a message is at most this old by the server's clock.
func (p *Peeker) younger(ctx context.Context, uid imap.UID, age time.Duration) (bool, error) {
	search := imapclient.Search{Key: imapwire.SearchAnd{
		imapwire.SearchSet{Set: uidset.Of(uid)},
		imapwire.SearchAge{Seconds: uint32(age / time.Second)},
	}}
	err := p.c.Do(ctx, &search)
	return search.UIDs.Contains(uid), err
}
