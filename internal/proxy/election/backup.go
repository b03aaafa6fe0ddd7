package election

import (
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

// A backup has the changes that another watcher should publish, until their events are seen. A leader
// may end after its confirmation, or be cut off from the backend without knowing it. Election.mu
// guards a backup.
type backup struct {
	line        uint64       // see Election.Watch
	unpublished []heldChange // oldest first
	timer       *time.Timer  // of awaitLeader; may be nil

	// ahead has the IDs of the published ones. The watcher whose changes go to Submit may find them later.
	ahead []string

	// The highest ones in the events of any node.
	publishedUID    imap.UID
	publishedModSeq mailbox.ModSeq // in line
}

// isUnpublished reports whether no event that was seen covers a change. Without common mod-sequences,
// only new messages show that.
func (b *backup) isUnpublished(c *mailbox.Change) bool {
	if b.line != 0 && c.Line == b.line {
		return c.ModSeq > b.publishedModSeq
	}
	return highestAdded(c) > b.publishedUID
}

// highestAdded returns the highest UID that a change adds, or 0.
func highestAdded(c *mailbox.Change) (highest imap.UID) {
	if c.Truncated {
		return 0
	}
	for _, r := range c.Added {
		highest = max(highest, r.Start, r.Stop)
	}
	return highest
}

// keep adds a change that another watcher should publish. Several watchers on this node may find it.
func (b *backup) keep(event mailbox.Event) {
	c := event.Change
	isSame := func(kept heldChange) bool {
		other := kept.event.Change
		if other.Line == c.Line {
			return other.Prev == c.Prev && other.ModSeq == c.ModSeq
		}
		return slices.Equal(other.Added, c.Added)
	}
	if b.isUnpublished(c) && len(b.unpublished) < maxHeld && !slices.ContainsFunc(b.unpublished, isSame) {
		b.unpublished = append(b.unpublished, heldChange{event: event, found: time.Now()})
	}
}

// observe drops the changes that a published event covers.
func (b *backup) observe(event mailbox.Event) {
	c := event.Change
	b.publishedUID = max(b.publishedUID, highestAdded(c))
	if c.Line == b.line && !changeform.IsOnlyProgress(c) {
		b.publishedModSeq = max(b.publishedModSeq, c.ModSeq)
	}
	b.unpublished = slices.DeleteFunc(b.unpublished, func(kept heldChange) bool { return !b.isUnpublished(kept.event.Change) })
}

func (e *Election) publishKept(c *candidacy) {
	for _, change := range c.unpublished {
		e.publish(change.event)
		c.ahead = append(c.ahead, changeform.ID(change.event))
	}
	c.ahead = c.ahead[max(len(c.ahead)-maxHeld, 0):]
	c.unpublished = nil
}

// repeats reports whether publishKept has published an event with the same ID.
func (b *backup) repeats(event mailbox.Event) bool {
	if len(b.ahead) == 0 {
		return false
	}
	i := slices.Index(b.ahead, changeform.ID(event))
	if i >= 0 {
		b.ahead = slices.Delete(b.ahead, i, i+1)
	}
	return i >= 0
}

// awaitLeader makes a standby replace a leader that does not publish a change within Options.Takeover.
func (e *Election) awaitLeader(c *candidacy) {
	if c.role != standby || len(c.unpublished) == 0 || c.timer != nil {
		return
	}
	c.timer = time.AfterFunc(e.o.Takeover, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		c.timer = nil
		if e.running.Err() != nil || e.candidacies[c.box] != c {
			return
		}
		overdue := len(c.unpublished) > 0 && time.Since(c.unpublished[0].found) >= e.o.Takeover
		if overdue && c.role == standby && c.question == 0 {
			e.claim(c, c.rival)
		}
		e.settle(c)
	})
}
