package node

import (
	"context"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/migration/coordinator"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// routes implements gate.Routes.
type routes struct {
	*director.Director
	known chan struct{}
}

func (r routes) Known() <-chan struct{} { return r.known }

func (r routes) LeftStore(user string) bool {
	place := r.PlacementOf(user).Place
	if place == "" {
		return r.MovedTo(user) != ""
	}
	return place.Upstream() != ""
}

// openGate lets logins and deliveries wait for migrations. The node has backends.
func (n *clusterStage) openGate() {
	known := make(chan struct{})
	n.gate = gate.New(routes{n.director, known}, n.frontends.UsesStorage)
	n.notes = coordinator.NewNotes(coordinator.NotesOptions{
		Store:    n.local,
		Entries:  n.entries(),
		Director: n.director,
		Proxy:    n.proxy,
		Log:      n.log,
	})
	n.audit = coordinator.NewAudit(coordinator.AuditOptions{
		Config:   n.config.Load,
		Names:    n.names,
		Store:    n.local,
		Director: n.director,
		Proxy:    n.proxy,
		Gate:     n.gate,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var learning sync.WaitGroup
	learning.Go(func() {
		n.learnDecisions(ctx)
		n.notes.Follow(ctx, sync.OnceFunc(func() { close(known) }))
	})
	learning.Go(func() { n.audit.Serve(ctx) })
	n.stopLearning = func() {
		cancel()
		learning.Wait()
	}
}

const (
	// learnWait is how long a node that starts waits for members that do not answer.
	learnWait  = 5 * time.Second
	learnRetry = 20 * time.Millisecond
)

// learnDecisions returns when this node has the decisions of all members, which may have migrated users
// while it was away.
func (n *clusterStage) learnDecisions(ctx context.Context) {
	if n.member == nil {
		return
	}
	for range pause.Ticks(ctx, learnRetry) {
		if n.member.Joined() {
			break
		}
	}
	nodes := n.otherNodes()
	answered := nodemsg.AskAll(nodes, func(node string) bool { return n.learnFrom(ctx, node) })
	var silent []string
	for i, node := range nodes {
		if !answered[i] {
			silent = append(silent, node)
		}
	}
	if len(silent) > 0 && ctx.Err() == nil {
		n.log.Warn().Strs("nodes", silent).Msg("serving users without the latest decisions of some nodes")
	}
}

// learnFrom reports whether a node has sent its decisions. A node that answers gets all the time it needs.
func (n *clusterStage) learnFrom(ctx context.Context, node string) bool {
	retrying, cancel := context.WithTimeout(ctx, learnWait)
	defer cancel()
	for range pause.Ticks(retrying, learnRetry) {
		err := n.director.LearnFrom(ctx, node, learnWait)
		if err == nil || mailbox.KindOf(err) == mailbox.Cannot { // that node has no backends
			return true
		}
	}
	return false
}

// endMigrated disconnects the clients of a user whose migration this node has missed.
func (n *clusterStage) endMigrated(r placement.Record) {
	s := n.server.Load()
	if s == nil || s.gate == nil {
		return
	}
	s.migrations.EndSessions(r)
}

// A placementFinder returns the record of a migrated user. It is zero if there is none.
type placementFinder func(user string) (placement.Record, error)

// placementsInFiles returns the placementFinder of a subcommand without a server.
func placementsInFiles(c *config.Config) placementFinder {
	var table *placement.Table
	var decisions *director.Decisions
	read := sync.OnceValue(func() (err error) {
		table, err = placement.Read(placementsFile(c))
		if err != nil {
			return err
		}
		decisions, err = openDecisions(c)
		if err != nil {
			return err
		}
		return decisions.ConvertMigrations(table)
	})
	return func(user string) (placement.Record, error) {
		if err := read(); err != nil {
			return placement.Record{}, err
		}
		return director.FindPlacement(table, decisions, user), nil
	}
}

type recipientFinder = func(ctx context.Context, name string) (mailstore.Recipient, error)

// unlessMigrated makes a subcommand without a server defer the mail of migrated users whom the built-in
// store does not serve.
func (n *storeStage) unlessMigrated(placementOf placementFinder, find recipientFinder) recipientFinder {
	return func(ctx context.Context, name string) (mailstore.Recipient, error) {
		r, findErr := find(ctx, name)
		missing := mailbox.KindOf(findErr) == mailbox.NonExistent
		if findErr != nil && !missing {
			return r, findErr
		}
		if !missing {
			name = r.User.Name
		}
		record, err := placementOf(name)
		if err != nil {
			return r, err
		}
		servedHere := record.Place == "" || record.Place == placement.Local
		if missing && record.Place == placement.Local {
			cause, err := n.explainMissing(ctx, name, record)
			if err != nil {
				return r, err
			}
			servedHere = cause == ""
		}
		if !servedHere || record.Migration.State == placement.Switching {
			return r, &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient", Text: "the user was migrated: start the server"}
		}
		return r, findErr
	}
}

// checkRename returns admin.Service.CheckRename. The record of a migration stays with the old name.
func (n *storeStage) checkRename(placementOf placementFinder) func(from, to string) error {
	return func(from, to string) error {
		const op = "rename user"
		record, err := placementOf(from)
		switch {
		case err != nil || record.User != from:
			return err
		case record.Migration.Unfinished():
			return cannot(op, "the migration of %s is unfinished: finish it or give it up first", from)
		case record.Place != placement.Local:
			return cannot(op, "%s was migrated to %s, and the built-in store has only old mail: remove the user there first", from, record.Place)
		}
		next, err := placementOf(to)
		if err != nil || next.Place == placement.Local {
			return err
		}
		if next.Place != "" || n.config.Load().Upstream(to) >= 0 {
			return cannot(op, "%s was migrated to the built-in store, but %s leads to a backend: add this name to proxy.local first", from, to)
		}
		return nil
	}
}
