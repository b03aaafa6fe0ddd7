package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// A migrationRequest goes from the node that coordinates a migration to all nodes.
type migrationRequest struct {
	Action string `json:"action"`
	User   string `json:"user"`
	ID     string `json:"id"`
	// Names are the user's further names, as in placement.Record.
	Names []string `json:"names,omitempty"`
	// Source and Target are backends; empty: the built-in store.
	Source  string            `json:"source,omitempty"`
	Target  string            `json:"target,omitempty"`
	Account mailbox.AccountID `json:"account,omitzero"` // at the source, if that is a backend
	Limit   time.Duration     `json:"limit,omitempty"`
	Agent   string            `json:"agent,omitempty"`
}

func (r migrationRequest) allNames() []string { return append([]string{r.User}, r.Names...) }

// The actions of a migrationRequest. Nodes of other versions read these texts.
const (
	checkUser    = "reserve"
	pauseUser    = "pause"
	confirmPause = "confirm"
	resumeUser   = "resume"
	endSessions  = "end"   // an administrator has given the user another place
	checkRoute   = "route" // the decision is about to be dropped
)

const (
	// copierWait is the time in which the session of a copier must end after its last run.
	copierWait = 5 * time.Second
	// nodeWait is the time limit for one reply from another node.
	nodeWait = 5 * time.Second
	// commandCheckInterval is how often a node asks whether the command that has paused a user still runs.
	commandCheckInterval = 3 * time.Second
)

// askAll sends a request to all nodes. It fails unless each of them agrees, and none is absent.
func (c *Coordinator) askAll(ctx context.Context, r migrationRequest) error {
	ctx, cancel := context.WithTimeout(ctx, max(r.Limit, copierWait)+nodeWait)
	defer cancel()
	errs := c.askMembers(ctx, r)
	// A stopped node could start alone, and would then serve the source.
	absent := slices.Compact(slices.Sorted(slices.Values(c.o.Cluster.Absent())))
	if len(absent) > 0 {
		errs = append(errs, fmt.Errorf("absent nodes may serve the user: %s; start them, or remove them from cluster.join and reload", strings.Join(absent, ", ")))
	}
	return errors.Join(errs...)
}

// askMembers sends a request to this node and the other members, and returns their errors.
func (c *Coordinator) askMembers(ctx context.Context, r migrationRequest) []error {
	b, err := json.Marshal(r)
	if err != nil {
		return []error{err}
	}
	b = append([]byte{nodemsg.Migration}, b...)
	const thisNode = ""
	nodes := slices.Concat(c.o.Cluster.Others(), []string{thisNode})
	return nodemsg.AskAll(nodes, func(node string) error {
		if node == thisNode {
			return c.here(ctx, r)
		}
		return c.askNode(ctx, node, b)
	})
}

// askNode sends a request to another node, and words its refusal for the administrator.
func (c *Coordinator) askNode(ctx context.Context, node string, request []byte) error {
	_, err := c.o.Cluster.Ask(ctx, node, request)
	refusal, refused := errors.AsType[*mailbox.Error](err)
	switch {
	case refused && refusal.Kind == mailbox.Cannot:
		return fmt.Errorf("the node %s cannot take part in migrations of this version; upgrade it", node)
	case refused && refusal.Kind == mailbox.InUse:
		return &mailbox.Error{Kind: mailbox.InUse, Op: "reserve the user", Text: refusal.Text + " on the node " + node}
	case refused && refusal.Text != "":
		return fmt.Errorf("node %s: %s", node, refusal.Text)
	}
	return err
}

// Answer answers a request of the kind nodemsg.Migration, without its first byte.
func (c *Coordinator) Answer(ctx context.Context, request []byte) error {
	var r migrationRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "read request", Err: err}
	}
	err := c.here(ctx, r)
	if err != nil && mailbox.KindOf(err) == mailbox.Other {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: r.Action, Text: err.Error()}
	}
	return err
}

// here carries out a request on this node.
func (c *Coordinator) here(ctx context.Context, r migrationRequest) error {
	if c.o.Config().Cluster.Witness {
		return nil
	}
	if c.o.Gate == nil {
		return errors.New("this node has no backends")
	}
	switch r.Action {
	case checkUser:
		if run := c.runOf(r.User); run != nil && run.id != r.ID {
			return run.errReserved()
		}
		return nil
	case checkRoute:
		return c.o.Proxy.CheckConfigured(ctx, r.User)
	case endSessions:
		c.EndSessions(placement.Record{User: r.User, Names: r.Names})
		return nil
	case pauseUser:
		return c.pauseHere(ctx, r)
	case confirmPause:
		return c.confirm(ctx, r)
	case resumeUser:
		if c.o.Director.PlacementOf(r.User).Migration.State == placement.Done {
			c.o.Clients.CloseAccount(r.Account) // idle connections would outlive the old mail
			c.o.Clients.EndSubmissions(r.allNames())
		}
		for _, name := range r.allNames() {
			c.o.Gate.Resume(name, r.ID)
		}
		return nil
	}
	return refuseStep("this version has no such request")
}

// confirm returns nil if this node has not served the user since the pause began, and will not before
// the next decision.
func (c *Coordinator) confirm(ctx context.Context, r migrationRequest) error {
	isTarget := func(u config.Upstream) bool { return u.Name == r.Target }
	settings := c.o.Config()
	knowsTarget := r.Target == "" && settings.Store.Kind != config.StoreNone || slices.ContainsFunc(settings.Upstreams, isTarget)
	isTaken := func(name string) bool { return c.o.Director.PlacementOf(name).User != r.User }
	isResumed := func(name string) bool { return !c.o.Gate.Paused(name, r.ID) }
	switch {
	case !knowsTarget || c.upstreamOf(r.User) != r.Source:
		return errors.New("this node has another source in its configuration, or lacks the target")
	case c.o.Director.Switching(r.User) == nil:
		return errors.New("this node has not learned of the switch")
	case slices.ContainsFunc(r.Names, isTaken):
		return errors.New("the account is being migrated under another name")
	case slices.ContainsFunc(r.allNames(), isResumed): // checked second, so that there is no gap
		return errors.New("the pause has expired, or this node has restarted")
	}
	if err := c.o.Director.SavePlacements(); err != nil { // after a restart, the node would serve the source
		return fmt.Errorf("this node cannot save the switch: %w", err)
	}
	// The copier's session may be about to end. No other one may have begun.
	ctx, cancel := context.WithTimeout(ctx, copierWait)
	defer cancel()
	return c.o.Gate.Drain(ctx, r.allNames(), r.ID, func(gate.Session) {})
}

// pauseHere pauses a user on this node, and waits for the planned end of the sessions. It cuts off no
// change: if one takes too long, it fails, and the session goes on. For another node's request,
// cluster.DefaultAnswerTimeout limits the wait too.
func (c *Coordinator) pauseHere(ctx context.Context, r migrationRequest) error {
	for _, name := range r.allNames() {
		c.o.Gate.Pause(name, r.ID, r.Agent, r.Limit)
	}
	if c.runOf(r.User) == nil {
		c.resumeWithoutCommand(r)
	}
	grace := c.o.Config().Server.GracePeriod
	ctx, cancel := context.WithTimeout(ctx, min(grace+ending.IdleAfter, r.Limit))
	defer cancel()
	grace = min(grace, r.Limit/2) // a client that never pauses must leave time for the last copy
	plan := ending.NewPlan(ending.Migration, ending.Options{Reason: ending.Moved, Grace: grace, Log: c.o.Log})
	defer plan.Cancel()
	return c.o.Gate.Drain(ctx, r.allNames(), r.ID, func(s gate.Session) { c.o.Clients.EndSession(s, plan) })
}

// resumeWithoutCommand ends a pause later, once no member runs a command for the user any more, as after a crash.
// That is safe at any time, since a switch fails unless the pause has lasted.
func (c *Coordinator) resumeWithoutCommand(r migrationRequest) {
	time.AfterFunc(commandCheckInterval, func() {
		if !c.o.Gate.Paused(r.User, r.ID) {
			return
		}
		command, allAnswered := c.findCommand(context.Background(), r.User)
		if command != "" || !allAnswered {
			c.resumeWithoutCommand(r)
			return
		}
		for _, name := range r.allNames() {
			c.o.Gate.Resume(name, r.ID)
		}
	})
}

// EndSessions disconnects this node's clients of a user who has got another place. They would change
// mail that nobody sees any more, so they may only complete their present write.
func (c *Coordinator) EndSessions(r placement.Record) {
	plan := ending.NewPlan(ending.MissedMigration, ending.Options{Reason: ending.Moved, Log: c.o.Log})
	names := append([]string{r.User}, r.Names...)
	for _, name := range names {
		for _, session := range c.o.Gate.Sessions(name) {
			c.o.Clients.EndSession(session, plan)
		}
	}
	c.o.Clients.EndSubmissions(names)
}

// upstreamOf returns the name of a user's backend, or "" for the built-in store.
func (c *Coordinator) upstreamOf(user string) string {
	u := c.o.Proxy.UpstreamOf(user)
	if u == nil {
		return ""
	}
	return u.Name
}
