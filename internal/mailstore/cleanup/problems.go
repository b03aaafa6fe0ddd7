package cleanup

import (
	"fmt"
	"time"
)

// resumeCommand calls Cleaner.Confirm.
const resumeCommand = `"imapd resume-cleanup"`

const (
	confirmRemedy = "If no other copy of the database uses this directory or bucket, run " + resumeCommand + "."
	adoptRemedy   = "Put the right database back, or give this one its own directory or bucket. " +
		"If it is the right one and no other uses these messages, run " + resumeCommand + "."
)

// A Problem is a reason why a store deletes less than it should.
type Problem struct {
	Subject      string // "blobs", "orphans" or "clock"
	Text, Remedy string
	Passing      bool // it is normal after a restart, failover or restore, and has done no harm yet
}

// noteNotOwner records why a database with this role may not delete blobs.
func (c *Cleaner) noteNotOwner(role Role, r *Record, h History) {
	p := Problem{Remedy: adoptRemedy}
	until := time.Time{}
	switch {
	case role == OtherStore:
		p.Text = "They belong to another mail store, " + r.Store + "."
	case role != Candidate:
		p.Text = "The database is an older copy or a clone of the one that owns them."
	case c.hasRival(r, h):
		p.Text = "Another copy of the database is running, and owns them."
	default:
		const text = "The database has been restarted, upgraded, restored or cloned. " +
			"It takes them over at %s, unless their previous owner is still running."
		p = Problem{Text: fmt.Sprintf(text, r.expiry(h).Format(time.RFC3339)), Remedy: confirmRemedy, Passing: true}
		until = r.expiry(h)
		if !c.hasFollowed(r.History, h) { // a probation follows
			until = time.Now().UTC().Add(QuarantineTime)
			p.Text += " Even then, deleted ones keep their space for 30 days."
		}
	}
	c.setOwnership(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.until = until
	if c.awaited.IsZero() {
		c.awaited = r.Renewed
	}
}

// setOwnership records and logs why the store is not the owner.
func (c *Cleaner) setOwnership(p Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p == c.ownership {
		return
	}
	c.ownership = p
	switch {
	case p.Text == "":
		c.awaited = time.Time{}
		c.log.Info().Msg("the database owns its large messages now")
	case p.Passing:
		c.log.Info().Str("reason", p.Text).Msg("deleting large messages is postponed")
	default:
		c.log.Warn().Str("reason", p.Text).Msg("large messages are not deleted, because the database does not own them")
	}
}

func (c *Cleaner) setWithheld(withheld bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.withheld = withheld
}

// Delay must be called after Claim, and only if blobs are waiting for their deletion. It tells an
// operator why and how long they stay, or returns "" if nothing keeps the store from deleting them.
func (c *Cleaner) Delay() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := ""
	switch {
	case c.ownership.Text != "" && !c.ownership.Passing:
		text = `large messages stay, because the cleanup has stopped: see "imapd status"`
	case time.Now().Before(c.until):
		text = "large messages stay until " + c.until.Format(time.RFC3339) + ", because the cleanup has stopped " +
			"after a restart, upgrade or restore of the database. " + confirmRemedy
	}
	c.withheld = text != ""
	return text
}

// Problems returns the current problems. It does no I/O.
func (c *Cleaner) Problems() (list []Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.deletionProblem(); p.Text != "" {
		p.Subject = "blobs"
		if c.withheld && time.Until(c.until) > ServerWait {
			p.Passing = false
		}
		list = append(list, p)
	}
	if c.ownership.Text == "" && c.stopped != "" {
		list = append(list, Problem{
			Subject: "orphans",
			Text:    "Blobs without a message are not deleted. " + c.stopped,
			Remedy: "Check that this is the right and current database, and that no other store uses the directory or bucket. " +
				`Then "imapd check-store --repair" puts the blobs in quarantine.`,
		})
	}
	if c.clock.Jumped() {
		list = append(list, c.clock.problem())
	}
	return list
}

// deletionProblem returns the reason why the blobs of deleted messages stay, or a zero Problem. The
// caller holds mu.
func (c *Cleaner) deletionProblem() Problem {
	const stopped = "The cleanup has stopped. Large messages are not deleted. "
	p := c.ownership
	switch {
	case p.Text != "" && c.WrongDatabase():
		p.Text = stopped + p.Text + " New mail is deferred."
	case p.Text != "":
		p.Text = stopped + p.Text
	case time.Now().Before(c.until):
		p.Text = stopped + "The database has taken over the large messages after a restart, upgrade or restore, " +
			"but it may be a clone. Until " + c.until.Format(time.DateOnly) + ", the deleted ones stay in quarantine."
		p.Remedy = confirmRemedy
		p.Passing = true
	}
	return p
}
