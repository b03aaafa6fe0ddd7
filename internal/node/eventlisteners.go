package node

import (
	"cmp"
	"context"
	"errors"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/events/eventlisteners"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// This file serves the listeners of package server.

// hasListeners reports whether this node or another one has Options.Listeners.
func (n *clusterStage) hasListeners() bool {
	return n.ownListeners || n.member != nil && n.member.HasListeners()
}

// A clusterReceiver passes the events of other nodes to the bus, but reports losses only to a program's
// listeners. Starling's own listeners catch up from the feed or the backend, and a report would make
// them reload all mailboxes at once.
type clusterReceiver struct {
	eventbus.Receiver
	program *eventlisteners.Set
}

// Lost implements eventbus.Receiver. A member with a feed calls it only for
// cluster.Options.ReportLosses, and without keys.
func (r clusterReceiver) Lost(...eventbus.Key) { r.program.ReportLoss() }

// Listen implements server.Node.Listen.
func (s *Server) Listen(ctx context.Context, l *eventbus.Listener, user, box string) (*eventbus.Registration, error) {
	needsUser := l.Scope == eventbus.Account || l.Scope == eventbus.Mailbox
	needsMailbox := l.Scope == eventbus.Mailbox
	switch {
	case l.Handle == nil || l.Scope < eventbus.Mailbox || l.Scope > eventbus.AllAccounts:
		return nil, errors.New("a listener needs a Scope and a Handle")
	case needsUser != (user != "") || needsMailbox != (box != ""):
		return nil, errors.New("the scope Mailbox needs a user and a mailbox, Account only a user, and the others neither")
	}
	filter, err := s.filterFor(ctx, l.Scope, user, box)
	if err != nil {
		return nil, err
	}
	return s.eventListeners.Listen(l, filter), nil
}

// filterFor looks up the names for a scope. Those that it does not need are empty.
func (s *Server) filterFor(ctx context.Context, scope eventbus.Scope, user, box string) (eventlisteners.Filter, error) {
	filter := eventlisteners.Filter{Scope: scope, Skip: isInternal}
	if user == "" {
		return filter, nil
	}
	account, onBackend, err := s.accountOfUser(ctx, user)
	if err != nil {
		return filter, err
	}
	filter.Key = eventbus.AccountKey(account)
	if box == "" {
		return filter, nil
	}
	box = mailbox.CanonicalName(box)
	if onBackend { // the mailbox's ID is unknown without a login
		filter.Scope = eventbus.Account
		filter.Skip = func(e mailbox.Event) bool { return isInternal(e) || !mayConcern(e, box) }
		return filter, nil
	}
	info, err := s.local.Lookup(ctx, account, box)
	filter.Key = eventbus.MailboxKey(info.ID)
	return filter, err
}

func (s *Server) accountOfUser(ctx context.Context, user string) (id mailbox.AccountID, onBackend bool, err error) {
	name, err := s.names.Normalize(user)
	if err != nil {
		return id, false, err
	}
	account, _, err := s.proxy.Find(ctx, name)
	if err != nil {
		return id, false, err
	}
	if account.Upstream != nil {
		return account.ID(), true, nil
	}
	local, err := s.findLocalRecipient(ctx, name)
	return local.User.Account, false, err
}

// publishWrite is the mailstore.Publish of the built-in store.
func (b *base) publishWrite(events []mailbox.Event) {
	if b.ownListeners {
		b.eventListeners.PublishWrite(events)
	} else {
		b.bus.Publish(events)
	}
}

// limitListeners starts the time that a stop gives the listeners. Later calls do nothing.
func (b *base) limitListeners() {
	settings := b.config.Load().Server
	b.eventListeners.BeginStop(cmp.Or(settings.ShutdownLimit, settings.GracePeriod))
}

// isInternal reports whether e only coordinates the nodes.
func isInternal(e mailbox.Event) bool { return upstream.IsHint(&e) || e.Kind == mailbox.EventWatched }

// mayConcern reports whether an event of a backend may be about the mailbox with this name.
func mayConcern(e mailbox.Event, name string) bool {
	switch e.Kind {
	case mailbox.EventRenamed:
		return e.Name == name || e.OldName == name
	case mailbox.EventChanged:
		return e.Name == name || e.Name == "" // a shortened broadcast lacks the name
	}
	return e.Name == name
}

// EventNames implements server.Node.Names.
func (s *Server) EventNames(ctx context.Context, e mailbox.Event) (user, box string, err error) {
	if e.UserName != "" {
		return e.UserName, e.Name, nil
	}
	if s.store.Traits(e.Account, nil).OnUpstream() { // the backend must not delay a listener
		user, err = s.hookNames.UserName(ctx, e.Account)
		return user, e.Name, err
	}
	named, err := s.hookNames.Event(ctx, e)
	return named.User, named.Mailbox, err
}
