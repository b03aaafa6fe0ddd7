package sharing

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A Source has the rights of all users. Stores implement it as a part of mailstore.ACLs.
type Source interface {
	ACL(ctx context.Context) (mailbox.ACL, error)
	ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error)
	GrantsOn(ctx context.Context, box mailbox.ID) ([]mailbox.Grant, error)
	RightsOf(ctx context.Context, user mailbox.AccountID, boxes []mailbox.ID) (mailbox.ACL, error)
}

// retryAfter is the pause before the next attempt to read the rights after an error.
const retryAfter = time.Second

// A Watcher keeps the Table of one node up to date.
type Watcher struct {
	source Source
	log    zerolog.Logger
	table  atomic.Pointer[Table]
	wake   chan struct{} // holds a value if anything is outdated
	stop   context.CancelFunc
	done   chan struct{} // closed when run has ended

	reading chan struct{} // holds a value during a read, so that an older table never replaces a newer one

	// heard counts the changes that were announced, and grows only under mu. The table has the first
	// applied of them.
	heard, applied atomic.Uint64

	mu       sync.Mutex
	changed  []func()
	lost     bool                       // all rights may be outdated
	outdated map[mailbox.AccountID]bool // the rights on their mailboxes, or their groups, may be outdated
	// outdatedBoxes has the owners of single mailboxes whose rights may be outdated.
	outdatedBoxes map[mailbox.ID]mailbox.AccountID
}

// Watch starts a Watcher. Its table is empty until the first Refresh. The caller must pass the
// events of all accounts to OnEvents, and call Lost if events were lost.
func Watch(source Source, log zerolog.Logger) *Watcher {
	ctx, stop := context.WithCancel(context.Background())
	w := &Watcher{
		source:   source,
		log:      log,
		wake:     make(chan struct{}, 1),
		reading:  make(chan struct{}, 1),
		stop:     stop,
		done:     make(chan struct{}),
		outdated: make(map[mailbox.AccountID]bool),

		outdatedBoxes: make(map[mailbox.ID]mailbox.AccountID),
	}
	w.table.Store(new(Table))
	go w.run(ctx)
	return w
}

// Table returns the current table. It is never nil.
func (w *Watcher) Table() *Table { return w.table.Load() }

// OnChange registers a function to be called after each change of the table.
func (w *Watcher) OnChange(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed = append(w.changed, do)
}

// OnEvents reads the rights that the events concern again, in the background.
func (w *Watcher) OnEvents(events []mailbox.Event) {
	for i := range events {
		switch e := &events[i]; e.Kind {
		case mailbox.EventACLChanged:
			if e.Mailbox.IsZero() {
				w.expire(e.Account)
			} else {
				w.expireMailbox(e.Account, e.Mailbox)
			}
		case mailbox.EventDeleted:
			if len(w.Table().Grants(e.Mailbox)) > 0 {
				w.expireMailbox(e.Account, e.Mailbox)
			}
		case mailbox.EventCredentialsChanged: // the user may have another name, or was removed or restored
			accounts := append([]mailbox.AccountID{e.Account}, w.Table().givers.get(mailbox.Grantee{User: e.Account})...)
			w.expire(accounts...)
			if e.OldUserName() != "" {
				// A directory of several databases learns of the new name after this event.
				time.AfterFunc(retryAfter, func() { w.expire(accounts...) })
			}
		}
	}
}

// expire reads the rights on the mailboxes of accounts again, and their groups, in the background.
func (w *Watcher) expire(accounts ...mailbox.AccountID) {
	w.mu.Lock()
	for _, a := range accounts {
		w.outdated[a] = true
	}
	w.heard.Add(1)
	w.mu.Unlock()
	pause.Wake(w.wake)
}

// expireMailbox reads the rights on one mailbox again, in the background.
func (w *Watcher) expireMailbox(owner mailbox.AccountID, box mailbox.ID) {
	w.mu.Lock()
	w.outdatedBoxes[box] = owner
	w.heard.Add(1)
	w.mu.Unlock()
	pause.Wake(w.wake)
}

// Lost reads all rights again, in the background.
func (w *Watcher) Lost() {
	w.mu.Lock()
	w.lost = true
	w.heard.Add(1)
	w.mu.Unlock()
	pause.Wake(w.wake)
}

// Refresh reads all rights now.
func (w *Watcher) Refresh(ctx context.Context) error {
	return w.read(ctx, func(*Table) (*Table, error) {
		acl, err := w.source.ACL(ctx)
		return NewTable(acl), err
	})
}

// Update reads the rights on the mailboxes of accounts now, and the groups of these accounts. After
// a change of rights, the caller sees the effect when Update returns.
func (w *Watcher) Update(ctx context.Context, accounts ...mailbox.AccountID) error {
	accounts = slices.Clone(accounts)
	slices.SortFunc(accounts, func(a, b mailbox.AccountID) int { return bytes.Compare(a[:], b[:]) })
	accounts = slices.Compact(accounts)
	return w.read(ctx, func(t *Table) (*Table, error) {
		acl, err := w.source.ACLOf(ctx, accounts)
		if err != nil {
			return nil, err
		}
		return t.replace(accounts, acl), nil
	})
}

// maxSingleReads is the number of mailboxes above which it is faster to read all rights of their owners.
// A revoked right must not wait behind thousands of queries.
const maxSingleReads = 32

// UpdateMailboxes is Update for the rights on some mailboxes, which are mapped to their owners. For a few
// mailboxes, its time hardly depends on the owners' other rights.
func (w *Watcher) UpdateMailboxes(ctx context.Context, owners map[mailbox.ID]mailbox.AccountID) error {
	if len(owners) > maxSingleReads {
		return w.Update(ctx, slices.Collect(maps.Values(owners))...)
	}
	for box, owner := range owners {
		if err := w.updateMailbox(ctx, owner, box); err != nil {
			return err
		}
	}
	return nil
}

func (w *Watcher) updateMailbox(ctx context.Context, owner mailbox.AccountID, box mailbox.ID) error {
	return w.read(ctx, func(t *Table) (*Table, error) {
		grants, err := w.source.GrantsOn(ctx, box)
		if err != nil {
			return nil, err
		}
		return t.replaceMailbox(owner, box, grants), nil
	})
}

// beginRead waits for the read in progress. Unless it fails, endRead must follow.
func (w *Watcher) beginRead(ctx context.Context) error {
	select {
	case w.reading <- struct{}{}:
		return nil
	case <-ctx.Done():
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "read rights", Err: context.Cause(ctx)}
	}
}

func (w *Watcher) endRead() { <-w.reading }

// read replaces the table by the result of next.
func (w *Watcher) read(ctx context.Context, next func(*Table) (*Table, error)) error {
	if err := w.beginRead(ctx); err != nil {
		return err
	}
	defer w.endRead()
	t, err := next(w.table.Load())
	if err != nil {
		return err
	}
	w.table.Store(t)
	w.mu.Lock()
	changed := w.changed
	w.mu.Unlock()
	for _, do := range changed {
		do()
	}
	return nil
}

// catchUp reads the rights that are outdated. After an error they still are.
func (w *Watcher) catchUp(ctx context.Context) (err error) {
	w.mu.Lock()
	heard := w.heard.Load()
	lost := w.lost
	accounts := w.outdated
	boxes := w.outdatedBoxes
	w.lost = false
	w.outdated = make(map[mailbox.AccountID]bool)
	w.outdatedBoxes = make(map[mailbox.ID]mailbox.AccountID)
	w.mu.Unlock()
	switch {
	case lost:
		err = w.Refresh(ctx)
	case len(accounts) > 0:
		err = w.Update(ctx, slices.AppendSeq(slices.Collect(maps.Keys(accounts)), maps.Values(boxes))...)
	default:
		err = w.UpdateMailboxes(ctx, boxes)
	}
	if err != nil {
		w.mu.Lock()
		w.lost = w.lost || lost
		maps.Copy(w.outdated, accounts)
		maps.Copy(w.outdatedBoxes, boxes)
		w.mu.Unlock()
		return err
	}
	w.applied.Store(heard)
	return nil
}

func (w *Watcher) run(ctx context.Context) {
	defer close(w.done)
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		}
		for attempt := 1; ; attempt++ {
			err := w.catchUp(ctx)
			if err == nil || ctx.Err() != nil {
				break
			}
			if attempt == 1 {
				w.log.Error().Err(err).Msg("cannot read the rights on shared mailboxes; trying again")
			}
			if pause.Sleep(ctx, retryAfter) != nil {
				return
			}
		}
	}
}

// Close ends the Watcher. The table stays as it is.
func (w *Watcher) Close() {
	w.stop()
	<-w.done
}
