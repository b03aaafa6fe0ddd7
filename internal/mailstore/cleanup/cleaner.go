// Package cleanup decides when a mail store may delete data
// (docs/internals/design/stores.md#cleanup).
//
// Only the database that owns the blobs deletes any. It deletes a blob at once if it has recorded
// the end of the blob's last message, unless it has recently taken the blobs over. A blob that it
// merely does not know, an orphan, first stays in quarantine. Retention periods do not end because
// the clock has jumped.
package cleanup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// ErrDamaged is the error of a RecordStore whose record cannot be parsed.
var ErrDamaged = errors.New("the record of the blobs' owner is damaged")

// ErrWrongDatabase is the reason to defer mail while Cleaner.WrongDatabase is true.
var ErrWrongDatabase = errors.New(`the database and the large messages do not belong together: see "imapd status"`)

// ErrLostLog means that a copy of an embedded store lacks commits.
var ErrLostLog = errors.New("the copy lacks the last changes of the store, because its mail.db-wal is missing, damaged or incomplete")

// ErrMisplaced is the reason to defer large messages after Cleaner.NoteMisplaced.
var ErrMisplaced = errors.New("the directory or bucket of the large messages was replaced, or is not mounted")

// A RecordStore keeps the Record beside the blobs.
type RecordStore interface {
	// Load returns nil if there is no record.
	Load(ctx context.Context) (*Record, error)
	// Save replaces the record atomically and durably.
	Save(ctx context.Context, r *Record) error
	// Delete deletes the record. It needs no free space.
	Delete(ctx context.Context) error
	// Name returns the name under which an operator finds the record.
	Name() string
}

// A Cleaner deletes the blobs of one store. Callers must not run methods with a History at the same
// time, also on different nodes, and must read the History under the same lock.
type Cleaner struct {
	blobs   blob.Store
	records RecordStore
	log     zerolog.Logger

	wrong atomic.Bool // see WrongDatabase

	mu        sync.Mutex
	clock     Clock
	ownership Problem    // zero while the store is the owner
	owner     History    // when the store last was the owner
	stopped   string     // Record.Stopped
	awaited   time.Time  // Record.Renewed when this store found that it is not the owner
	outdated  *time.Time // Record.Renewed of blobs that lack the newest ones, see NoteOutdated
	until     time.Time  // the store is waiting for a takeover or its probation, and deletes blobs then
	withheld  bool       // blobs are waiting for their deletion
}

// New returns a Cleaner.
func New(blobs blob.Store, records RecordStore, log zerolog.Logger) *Cleaner {
	return &Cleaner{blobs: blobs, records: records, log: log}
}

// Claim records h as the owner's history, if the database is the owner or may become it. Blobs
// without a record have no owner yet. The result is nil if the database may not delete blobs.
func (c *Cleaner) Claim(ctx context.Context, h History) (*Record, error) {
	r, err := c.records.Load(ctx)
	if errors.Is(err, ErrDamaged) {
		c.setOwnership(Problem{Text: "The record of their owner is damaged.", Remedy: adoptRemedy})
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	role := Owner
	if r == nil {
		r = new(Record)
	} else {
		role = r.RoleOf(h, c.Now(time.Now()))
	}
	if c.stillOutdated(r) {
		return nil, nil
	}
	c.wrong.Store(h.Server == "" && role != Owner)
	if role != Owner && role != Successor {
		c.noteNotOwner(role, r, h)
		return nil, nil
	}
	doubtful := role == Successor && !c.hasFollowed(r.History, h)
	if doubtful {
		r.Probation = time.Now().UTC().Add(QuarantineTime)
	}
	if r.History != h {
		r.History = h
		r.Renewed = time.Now().UTC()
		err = c.records.Save(ctx, r)
	}
	if err != nil { // on a full disk, the store must still be able to make room
		c.log.Warn().Err(err).Str("record", c.records.Name()).Msg("cannot renew the record of the blobs' owner")
	} else if doubtful {
		c.log.Warn().Time("until", r.Probation).
			Msg("the database takes over the large messages: the deleted ones stay in quarantine")
	}
	c.setOwnership(Problem{})
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.owner = h
	}
	c.stopped = r.Stopped
	c.until = r.Probation
	return r, nil
}

// Confirm makes the database the owner without a probation, because an operator has said that no
// other one uses the blobs. It needs no free space. It refuses if another one is seen to use them.
func (c *Cleaner) Confirm(ctx context.Context, h History) error {
	r, err := c.records.Load(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	if r != nil && c.hasRival(r, h) {
		const text = "another copy of the database is running, and owns the large messages: " +
			"give this one its own directory or bucket, or stop the other and wait for 15 minutes"
		return &mailbox.Error{Kind: mailbox.InUse, Op: "resume cleanup", Text: text}
	}
	confirmed := &Record{History: h, Renewed: time.Now().UTC()}
	if r != nil && r.Store == h.Store { // the next survey checks them
		confirmed.Quarantine = r.Quarantine
		confirmed.Stopped = r.Stopped
	}
	if saveErr := c.records.Save(ctx, confirmed); saveErr != nil {
		if err := c.records.Delete(ctx); err != nil { // blobs without a record belong to the next claim
			return errors.Join(saveErr, err)
		}
	}
	c.log.Warn().Msg("an operator has confirmed that the database owns the large messages")
	c.mu.Lock()
	c.outdated = nil
	c.mu.Unlock()
	_, err = c.Claim(ctx, h)
	return err
}

// hasFollowed reports whether this process has itself used the previous owner. Then the database has
// restarted or failed over: a clone has nodes of its own.
func (c *Cleaner) hasFollowed(previous, h History) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owner.Server == previous.Server && c.owner.Line == previous.Line && h.Line == previous.Line
}

// hasRival reports whether another database has renewed the record recently, and while this one was
// waiting for it.
func (c *Cleaner) hasRival(r *Record, h History) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := r.Line == h.Line && (r.Server == h.Server || r.Server == "") // earlier versions name no server
	renewed := !c.awaited.IsZero() && !r.Renewed.Equal(c.awaited)
	return !own && renewed && time.Since(r.Renewed) < 3*RenewEvery
}

// WrongDatabase reports whether the last Claim has found that an embedded store has another database
// than the owner of its blobs. A copy in PostgreSQL may be a staging system with mail of its own.
func (c *Cleaner) WrongDatabase() bool { return c.wrong.Load() }

// NoteOutdated records that the blobs are an older copy, which lacks the newest ones. r is their
// record, or nil. The store leaves this record as it is, so that the next start finds the same. The
// problem ends when the record changes, or by Confirm.
func (c *Cleaner) NoteOutdated(r *Record) {
	renewed := time.Time{}
	if r != nil {
		renewed = r.Renewed
	}
	c.setOwnership(Problem{
		Text: "Their directory is an older copy, and lacks the newest ones. New large messages are deferred.",
		Remedy: "Mount their disk or put the current directory back, and restart the node. " +
			"If the missing messages are lost for good, run " + resumeCommand + ".",
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outdated = &renewed
}

// Outdated reports whether the problem of NoteOutdated lasts. A blob that is stored meanwhile would be
// missing when the right directory is back.
func (c *Cleaner) Outdated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outdated != nil
}

func (c *Cleaner) stillOutdated(r *Record) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outdated != nil && !c.outdated.Equal(r.Renewed) {
		c.outdated = nil
	}
	return c.outdated != nil
}

// NoteMisplaced records that the blobs are not in their place. The next successful Claim ends this
// problem.
func (c *Cleaner) NoteMisplaced() {
	c.setOwnership(Problem{
		Text:   "Their directory or bucket was replaced, or is not mounted. New large messages are deferred.",
		Remedy: "Put it back, with the store's marker. Only then restart the node, if the problem remains.",
	})
}

// NoteLostMarker is NoteMisplaced for a directory or bucket without the Marker, which has this name.
func (c *Cleaner) NoteLostMarker(name string) {
	c.setOwnership(Problem{
		Text: "Their directory or bucket was replaced, or is not mounted, or has lost the store's marker, " + name +
			". New large messages are deferred.",
		Remedy: "Keep the node running: it cannot start without the marker. " +
			"Put the directory or bucket back, or recreate the marker (" + LostMarkerDocs + ").",
	})
}

// Delete deletes blobs whose end the database has recorded, the last of them at the time ended. It
// reports false, and deletes nothing, if the database is not their owner, or if they are in
// quarantine after a takeover.
func (c *Cleaner) Delete(ctx context.Context, h History, ids []blob.ID, ended time.Time) (deleted bool, err error) {
	r, err := c.Claim(ctx, h)
	if err != nil {
		return false, err
	}
	now := c.Now(time.Now())
	withheld := r == nil || now.Before(r.Probation) && now.Sub(ended) < QuarantineTime
	c.setWithheld(withheld)
	if withheld {
		return false, nil
	}
	for _, id := range ids {
		err := c.blobs.Delete(ctx, id)
		if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
			return false, err
		}
	}
	return true, nil
}
