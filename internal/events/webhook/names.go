package webhook

import (
	"cmp"
	"context"
	"maps"
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// maxNamed is the number of mailboxes whose names are remembered.
const maxNamed = 100_000

// Names finds the current names of users and mailboxes for events, which have only IDs. It caches
// the names until an event on this node's bus changes them. To list the mailboxes again for each
// event would take too long with large accounts, and burden backends.
type Names struct {
	store    Store
	producer newmail.Producer // see SetProducer

	mu    sync.Mutex
	users map[mailbox.AccountID]string         // "": there is no such user
	boxes lru.Map[mailbox.ID, newmail.Mailbox] // without a name: there is no such mailbox
	// seen counts all events, and renames those that may change names. A lookup compares both
	// numbers before and after its request to the store. So it caches only names that are still
	// valid.
	seen, renames uint64
}

// NewNames returns the Names of a store.
func NewNames(s Store) *Names {
	return &Names{store: s, users: make(map[mailbox.AccountID]string)}
}

// OnEvents updates the cached names. It must get all events of the bus (the scope AllAccounts).
func (n *Names) OnEvents(events []mailbox.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range events {
		n.seen++
		if e.Kind != mailbox.EventChanged && e.Kind != mailbox.EventWatched {
			n.renames++
			n.boxes.Remove(e.Mailbox)
		} else if box := n.boxes.Get(e.Mailbox); box != nil && box.Name == "" {
			n.boxes.Remove(e.Mailbox) // there is such a mailbox now
		}
		if e.Kind == mailbox.EventCredentialsChanged && e.Name != "" {
			n.users[e.Account] = e.Name // a removed user's name stays, for the events about the mail
		}
	}
}

// SetUser records the name of a user who is not in the store's list, because a backend has the
// mail. It reports whether the name is new.
func (n *Names) SetUser(id mailbox.AccountID, name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	had := n.users[id]
	n.users[id] = name
	return had != name
}

// Forget must be called after events were lost. It removes the names of all mailboxes from the
// cache, and the accounts that had no user.
func (n *Names) Forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen++
	n.renames++
	n.boxes = lru.Map[mailbox.ID, newmail.Mailbox]{}
	maps.DeleteFunc(n.users, func(_ mailbox.AccountID, name string) bool { return name == "" })
}

// UserName returns the name of an account's user, or "" if neither the cache nor the store knows the
// user.
func (n *Names) UserName(ctx context.Context, id mailbox.AccountID) (string, error) {
	n.mu.Lock()
	name, ok := n.users[id]
	n.mu.Unlock()
	if ok {
		return name, nil
	}
	u, err := n.store.UserByAccount(ctx, id)
	if err != nil && mailbox.KindOf(err) != mailbox.NonExistent {
		return "", err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, ok := n.users[id]; !ok { // otherwise an event has brought a newer name
		n.users[id] = u.Name
	}
	return n.users[id], nil
}

// Mailbox returns the name and UIDVALIDITY of a mailbox. The result has only the ID if the
// mailbox was deleted, or if it is on a backend and its user is not logged in.
func (n *Names) Mailbox(ctx context.Context, account mailbox.AccountID, id mailbox.ID) (newmail.Mailbox, error) {
	n.mu.Lock()
	if cached := n.boxes.Get(id); cached != nil {
		defer n.mu.Unlock()
		return *cached, nil
	}
	seen, renames := n.seen, n.renames
	n.mu.Unlock()
	box := newmail.Mailbox{ID: id}
	ctx, readable := n.store.ForMailbox(ctx, account, id)
	if !readable {
		return box, nil
	}
	list, err := n.store.List(ctx, account)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return box, nil // removed, or on a backend where the user is not logged in now
	}
	if err != nil {
		return box, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	keep := renames == n.renames
	for _, info := range list {
		if info.ID.IsZero() {
			continue
		}
		found := newmail.Mailbox{ID: info.ID, Name: info.Name, UIDValidity: info.UIDValidity, SpecialUse: info.SpecialUse}
		if info.ID == id {
			box = found
		}
		if keep {
			n.remember(found)
		}
	}
	if seen == n.seen {
		n.remember(box) // also if there is no such mailbox
	}
	return box, nil
}

// remember caches a mailbox. mu is held.
func (n *Names) remember(box newmail.Mailbox) {
	*n.boxes.At(box.ID, 1) = box
	if n.boxes.Size() > maxNamed {
		n.boxes.RemoveOldest()
	}
}

// Event returns the JSON form of e.
func (n *Names) Event(ctx context.Context, e mailbox.Event) (Event, error) {
	out := newEvent(e)
	if out.User == "" {
		name, err := n.UserName(ctx, e.Account)
		if err != nil {
			return out, err
		}
		out.User = name
	}
	if e.Mailbox.IsZero() || e.Kind == mailbox.EventDeleted || e.Kind == mailbox.EventWatched {
		return out, nil
	}
	box, err := n.Mailbox(ctx, e.Account, e.Mailbox)
	if out.Mailbox == "" || e.Change != nil {
		out.Mailbox = cmp.Or(box.Name, e.Name)
	}
	out.UIDValidity = box.UIDValidity
	return out, err
}

// A Store has the parts of a store from which events get their names and messages.
type Store interface {
	newmail.Store
	mailstore.Accounts
}
