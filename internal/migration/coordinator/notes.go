package coordinator

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// NotesOptions are the parts of a node that Notes use.
type NotesOptions struct {
	Store    Store
	Entries  mailstore.Entries // keeps the notes; nil if the node has no store
	Director *director.Director
	Proxy    *proxy.Proxy
	Log      zerolog.Logger
}

// Notes keeps a note in the built-in store for each user who was migrated to it or from it. So a backup
// knows whose mail it has, and a node notices a store that is older than its records
// (docs/internals/design/migrations.md#records).
type Notes struct {
	o       NotesOptions
	entries mailstore.Entries // nil without a store
	due     chan struct{}     // wakes Follow

	changing sync.Mutex // held while notes and records are compared, and while a note is completed

	mu        sync.Mutex
	conflicts map[string]finding // by user
}

// A finding is a conflict that lasts until the user's next switch, which any node may make.
type finding struct {
	conflict
	lastSwitch string
}

// A conflict is a contradiction between the store and the route of a user.
type conflict int

const (
	noConflict   conflict = iota
	storeIsOlder          // the user was migrated to the store, which does not know of it
	routedAway            // the store has the user's mail, but the route leads to a backend
)

const (
	// notesInterval is the time after which a node notices that its database was restored while it ran.
	notesInterval = 10 * time.Minute
	notesRetry    = 5 * time.Second
)

// NewNotes returns Notes that know of no conflict until Follow runs.
func NewNotes(o NotesOptions) *Notes {
	return &Notes{o: o, entries: o.Entries, due: make(chan struct{}, 1)}
}

// prepare notes that a switch is about to be made.
func (n *Notes) prepare(ctx context.Context, user, id string) error {
	return n.change(ctx, user, func(note *placement.Note) { note.Pending = id })
}

// write notes a switch.
func (n *Notes) write(ctx context.Context, r placement.Record) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	return n.change(ctx, r.User, func(note *placement.Note) { *note = placement.Note{Record: r} })
}

func (n *Notes) change(ctx context.Context, user string, change func(*placement.Note)) error {
	if n.entries == nil {
		return nil
	}
	return placement.ChangeNote(ctx, n.entries, user, change)
}

// ReadNotes implements migrationplan.Coordinator.
func (c *Coordinator) ReadNotes(ctx context.Context) error {
	if c.o.Notes.entries == nil {
		return nil
	}
	_, err := c.o.Notes.compare(ctx)
	return err
}

// Wake makes Follow compare the notes with the routes again.
func (n *Notes) Wake() { pause.Wake(n.due) }

// Follow keeps notes and records in agreement until ctx ends. It calls ready when users may be served.
func (n *Notes) Follow(ctx context.Context, ready func()) {
	defer ready()
	for n.entries != nil && ctx.Err() == nil {
		wait := notesInterval
		err := n.reconcile(ctx, ready)
		ready() // if the store fails, the users of backends must still be served
		if err != nil && ctx.Err() == nil {
			n.o.Log.Warn().Err(err).Msg("cannot compare the migrations with the store's notes about them")
			wait = notesRetry
		}
		select {
		case <-ctx.Done():
		case <-n.due:
		case <-time.After(wait):
		}
	}
}

// reconcile adopts the notes that the records lack, finds the conflicts, calls ready, and then writes the
// notes that the store lacks.
func (n *Notes) reconcile(ctx context.Context, ready func()) error {
	missing, err := n.compare(ctx)
	if err != nil {
		return err
	}
	ready()
	for _, r := range missing {
		// Release 0.7.0 wrote no notes. Without its user, the store is not the one that got the mail.
		_, err := n.o.Store.User(ctx, r.User)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		if err == nil && n.o.Director.PlacementOf(r.User).At.Equal(r.At) {
			err = n.write(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compare returns the records whose notes are to be written.
func (n *Notes) compare(ctx context.Context) (missing []placement.Record, err error) {
	n.changing.Lock()
	defer n.changing.Unlock()
	records := n.o.Director.Placements() // before the notes, which a switch prepares first
	notes, err := placement.ReadNotes(ctx, n.entries)
	if err != nil {
		return nil, err
	}
	conflicts := map[string]finding{}
	for _, r := range records {
		note := notes[r.User]
		leftStore := r.Migration.From == placement.Local.String()
		switch {
		case r.Switch == "": // 0.7.0 has made the record, or the user's first migration is unfinished
			if r.Migration.State == placement.Done && (r.Place == placement.Local || leftStore) && r.At.After(note.At) {
				missing = append(missing, r)
			}
		case r.Switch == note.Pending:
			missing = append(missing, r)
		case r.Place == placement.Local && r.Switch != note.Switch && r.At.After(note.At):
			conflicts[r.User] = finding{storeIsOlder, r.Switch}
		}
	}
	if err := n.adopt(notes); err != nil {
		return nil, err
	}
	for user, note := range notes {
		if note.Place != placement.Local || !n.o.Proxy.Serves(user) {
			continue
		}
		lastSwitch := n.o.Director.PlacementOf(user).Switch
		isLeaving := note.Pending != "" && note.Pending == lastSwitch
		u, err := n.o.Store.User(ctx, user)
		if err == nil && u.Name == user && !isLeaving {
			conflicts[user] = finding{routedAway, lastSwitch}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conflicts = conflicts
	return missing, nil
}

// adopt makes records of the notes that are later than the known ones. If the configuration agrees with a
// note, none is needed.
func (n *Notes) adopt(notes map[string]placement.Note) error {
	var adopted []placement.Record
	for user, note := range notes {
		inStore := note.Place == placement.Local
		contradicted := note.Place != "" && inStore == n.o.Proxy.Serves(user)
		record := n.o.Director.PlacementOf(user)
		if (contradicted || record.Place != "") && note.At.After(record.At) {
			adopted = append(adopted, note.Record)
		}
	}
	if len(adopted) == 0 {
		return nil
	}
	return n.o.Director.Adopt(adopted)
}

func (n *Notes) conflictOf(user string) conflict {
	n.mu.Lock()
	found := n.conflicts[user]
	n.mu.Unlock()
	switched := found.lastSwitch != n.o.Director.PlacementOf(user).Switch
	rerouted := (found.conflict == routedAway) != n.o.Proxy.Serves(user)
	if switched || rerouted {
		return noConflict
	}
	return found.conflict
}

func (n *Notes) hasConflict(user string) bool { return n.conflictOf(user) != noConflict }

// Lacks reports whether the store is older than the migration of the user with this name.
func (n *Notes) Lacks(name string) bool {
	return n.conflictOf(n.o.Director.PlacementOf(name).User) == storeIsOlder
}

// usersWith returns the users with a conflict.
func (n *Notes) usersWith(c conflict) []string {
	n.mu.Lock()
	users := slices.Collect(maps.Keys(n.conflicts))
	n.mu.Unlock()
	return slices.DeleteFunc(users, func(user string) bool { return n.conflictOf(user) != c })
}
