package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/gate"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// routes implements gate.Routes.
type routes struct {
	*director.Director
	known chan struct{}
}

func (r routes) Known() <-chan struct{} { return r.known }

func (r routes) LeftStore(user string) bool { return leftStore(r.DecisionOn(user)) }

func leftStore(d director.Decision) bool { return d.Migrated() && d.Value != director.Local }

// openGate lets logins and deliveries wait for migrations. The node has backends.
func (n *clusterStage) openGate() {
	known := make(chan struct{})
	n.gate = gate.New(routes{n.director, known}, n.frontends.HasUser)
	ctx, cancel := context.WithCancel(context.Background())
	var learning sync.WaitGroup
	learning.Go(func() {
		n.learnDecisions(ctx)
		close(known)
	})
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
	limited, cancel := context.WithTimeout(ctx, learnWait)
	defer cancel()
	answers := func(node string) bool {
		err := n.director.LearnFrom(limited, node)
		return err == nil || mailbox.KindOf(err) == mailbox.Cannot // that node has no backends
	}
	silent := n.otherNodes()
	for range pause.Ticks(limited, learnRetry) {
		silent = slices.DeleteFunc(silent, answers)
		if len(silent) == 0 {
			return
		}
	}
	if ctx.Err() == nil {
		n.log.Warn().Strs("nodes", silent).Msg("serving users without the latest decisions of some nodes")
	}
}

// endMigrated disconnects the clients of a user whose migration this node has missed.
func (n *clusterStage) endMigrated(user string) {
	s := n.server.Load()
	if s == nil || s.gate == nil {
		return
	}
	for _, session := range s.gate.Sessions(user) {
		s.endSession(session)
	}
}

type recipientFinder = func(ctx context.Context, name string) (mailstore.Recipient, error)

// unlessMigrated makes a subcommand without a server defer the mail of users who have left the own store.
func unlessMigrated(c *config.Config, find recipientFinder) recipientFinder {
	return func(ctx context.Context, name string) (mailstore.Recipient, error) {
		r, err := find(ctx, name)
		if err != nil {
			return r, err
		}
		decisions, err := openDecisions(c)
		if err != nil {
			return r, err
		}
		d := decisions.On(r.User.Name)
		if leftStore(d) || d.Migration.State == director.Switching {
			return r, &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient", Text: "the user was migrated: start the server"}
		}
		return r, nil
	}
}
