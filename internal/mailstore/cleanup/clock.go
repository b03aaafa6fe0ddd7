package cleanup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// maxGap is the longest plausible time between two runs of maintenance.
	maxGap = 48 * time.Hour
	// jumpWait is the time for correcting the clock. It spans a weekend.
	jumpWait = 72 * time.Hour
	// saveEvery limits the writes of an idle store.
	saveEvery = time.Hour

	clockKind = "clock" // of the mailstore.Entry with the Clock
)

// A Clock notices when the system's time jumps ahead. A long downtime looks the same. For jumpWait
// after either, retention periods are measured against the time before the jump.
type Clock struct {
	Seen    time.Time `json:"seen"`
	Before  time.Time `json:"before,omitzero"`  // Seen before the jump
	Noticed time.Time `json:"noticed,omitzero"` // the time after the jump

	// Leap is the size of the last jump ahead, by which its correction is recognised.
	Leap    time.Duration `json:"leap,omitzero"`
	Setback Setback       `json:"setback,omitzero"`
}

// A Setback is a step of the clock back by more than maxGap. Mail that is deleted afterwards gets an
// early date, and so expires early once the clock is corrected.
type Setback struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// Jumped reports whether retention periods are suspended.
func (c Clock) Jumped() bool { return !c.Before.IsZero() }

// advance returns the Clock after it has seen the time now. It changes at most once in saveEvery,
// unless the time jumps.
func (c Clock) advance(now time.Time) Clock {
	next := c.followJumps(now)
	next.Leap = c.Leap
	next.Setback = c.Setback
	step := now.Sub(c.Seen)
	switch {
	case c.Seen.IsZero():
	case step > maxGap && c.Setback != (Setback{}): // the setback is corrected
		next.Setback = Setback{}
	case step > maxGap:
		next.Leap = now.Sub(next.Before)
	case step < -maxGap && c.isCorrectedBy(now):
		next.Leap = max(0, c.Leap+step)
	case step < -maxGap:
		next.Setback = Setback{From: cmp.Or(c.Setback.From, c.Seen), To: now}
	case c.Setback.From.Sub(now) <= maxGap || now.Sub(c.Setback.To) >= jumpWait:
		next.Setback = Setback{}
	}
	return next
}

// isCorrectedBy reports whether a step back to now undoes the last jump ahead.
func (c Clock) isCorrectedBy(now time.Time) bool {
	if c.Jumped() && c.Leap > 0 {
		return c.Before.Sub(now) <= maxGap
	}
	return (c.Seen.Sub(now) - c.Leap).Abs() <= maxGap
}

// followJumps is advance for the fields that suspend retention periods.
func (c Clock) followJumps(now time.Time) Clock {
	gap := now.Sub(c.Seen)
	switch {
	case c.Seen.IsZero():
		return Clock{Seen: now}
	case gap > maxGap && c.Jumped():
		return Clock{Seen: now, Before: c.Before, Noticed: now}
	case gap > maxGap:
		return Clock{Seen: now, Before: c.Seen, Noticed: now}
	case c.Jumped() && now.Sub(c.Before) <= maxGap: // the clock was corrected
		return Clock{Seen: now}
	case c.Jumped() && now.Sub(c.Noticed) >= jumpWait:
		return Clock{Seen: now}
	case gap.Abs() >= saveEvery:
		c.Seen = now
		if now.Before(c.Noticed) {
			c.Noticed = now
		}
	}
	return c
}

func (c Clock) problem() Problem {
	const text = "The clock has jumped from %s to %s, or the store was not running. Nothing expires until %s."
	end := c.Noticed.Add(jumpWait)
	return Problem{
		Subject: "clock",
		Text:    fmt.Sprintf(text, c.Before.Format(time.RFC3339), c.Noticed.Format(time.RFC3339), end.Format(time.RFC3339)),
		Remedy:  "Correct the clock if it is wrong. Otherwise do nothing.",
	}
}

// CheckClock compares the time with the last one that any node of the store has recorded. It must
// precede each run of maintenance.
func (c *Cleaner) CheckClock(ctx context.Context, entries mailstore.Entries, store mailbox.AccountID) error {
	list, err := entries.EntriesOf(ctx, clockKind, store)
	if err != nil {
		return err
	}
	var recorded Clock
	if len(list) > 0 && json.Unmarshal(list[0].Value, &recorded) != nil {
		recorded = Clock{} // a damaged entry is replaced
	}
	clock := recorded.advance(time.Now().UTC())
	c.setClock(clock)
	if clock == recorded {
		return nil
	}
	err = entries.ChangeEntry(ctx, clockKind, store, "", func([]byte) ([]byte, []mailbox.Event, error) {
		value, err := json.Marshal(clock)
		return value, nil, err
	})
	if err != nil && ctx.Err() == nil { // on a full disk, maintenance must still be able to make room
		c.log.Warn().Err(err).Msg("cannot record the time of maintenance")
	}
	return nil
}

func (c *Cleaner) setClock(clock Clock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if clock.Jumped() && !c.clock.Jumped() {
		c.log.Warn().Time("from", clock.Before).Time("until", clock.Noticed.Add(jumpWait)).
			Msg("the clock has jumped, or the store was not running for days: nothing expires for now")
	}
	c.clock = clock
}

// LastSeenAhead returns the time that maintenance had already seen, if now is more than two days before it.
// It returns the zero time otherwise, and three days after the step: then the clock is probably right.
func (c *Cleaner) LastSeenAhead(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock.advance(now).Setback.From
}

// Now returns the time against which retention periods are measured: now, unless the clock has
// jumped.
func (c *Cleaner) Now(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.clock.Jumped():
		return c.clock.Before
	case !c.clock.Seen.IsZero() && now.Sub(c.clock.Seen) > maxGap: // since CheckClock
		return c.clock.Seen
	}
	return now
}
